#!/usr/bin/python
"""Documents the action rmq_lock, which keeps two playbook runs from changing a cluster at once.

The code is in action/rmq_lock.py, and runs on the controller.
"""

DOCUMENTATION = r"""
module: rmq_lock
short_description: Lock a host against other playbook runs until this run ends
description:
  - If another run holds it, this one exits with code 3 before its next task, and names the holder.
  - A process on the controller renews the lock, and frees it when C(ansible-playbook) has ended in any way.
  - A host that cannot be reached is not locked, and causes no failure.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Takes no lock.}
  diff_mode: {support: none, description: Changes no configuration.}
options:
  path: {description: The file of the lock., type: path, default: /run/broker-trio.lock}
  seconds: {description: Seconds after its last renewal at which the lock expires., type: int, default: 120}
  program: {description: The host's C(broker-trio). It records the run in the timeline if it can., type: path}
"""

EXAMPLES = r"""
- name: Take the lock
  broker_trio.cluster.rmq_lock:
    seconds: 120
  become: true
"""

RETURN = r"""
is_held:
  description: Whether another run holds the lock.
  returned: always
  type: bool
"""
