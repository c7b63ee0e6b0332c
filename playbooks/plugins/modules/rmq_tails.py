#!/usr/bin/python
"""Counts the messages that a returning broker cut off its log and saved.

After a failover, the old master may have a tail of messages that the new one never got. It saves
them as a file of raw commit log records before it truncates its log. The playbook rejoin runs this
module after that replica has returned, to tell the operator about these files.
"""

DOCUMENTATION = r"""
module: rmq_tails
short_description: Count the messages that a former master truncated
description:
  - A former master that returns as a slave truncates its unreplicated messages, and saves them in
    C(divergent/) of its data directory. Reads only; counts the messages in each of these files.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: Reads only.}
  diff_mode: {support: none, description: Changes nothing.}
options:
  paths: {description: Data directories of brokers., type: list, elements: path, required: true}
"""

EXAMPLES = r"""
- name: Count the truncated messages
  broker_trio.cluster.rmq_tails:
    paths: [/var/lib/broker-trio/broker-a-1]
"""

RETURN = r"""
tails:
  description: Each saved tail with its path, messages and bytes; oldest first.
  returned: always
  type: list
messages:
  description: Total over all tails.
  returned: always
  type: int
"""

import glob
import os
import struct

from ansible.module_utils.basic import AnsibleModule

MESSAGES = (0xDAA320A7, 0xDAA320AB)  # magic codes of a stored message, in both versions
HEAD = struct.Struct(">iI")  # size of the whole record, magic code


def count(path):
    """Count the messages in a saved tail, leaving out the padding at the end of a segment."""
    found = 0
    with open(path, "rb") as log:
        while True:
            head = log.read(HEAD.size)
            if len(head) < HEAD.size:
                return found
            size, magic = HEAD.unpack(head)
            if size < HEAD.size:
                return found
            found += magic in MESSAGES
            log.seek(size - HEAD.size, os.SEEK_CUR)


def main():
    module = AnsibleModule(
        argument_spec={"paths": {"type": "list", "elements": "path", "required": True}},
        supports_check_mode=True,
    )
    files = [f for path in module.params["paths"] for f in glob.glob(path + "/divergent/*.log")]
    tails = [
        {"path": path, "messages": count(path), "bytes": os.path.getsize(path)}
        for path in sorted(files, key=os.path.getmtime)
    ]
    module.exit_json(changed=False, tails=tails, messages=sum(each["messages"] for each in tails))


if __name__ == "__main__":
    main()
