#!/usr/bin/python
"""Opens connections to other hosts, and listens for theirs where no server runs yet.

The playbook preflight uses it to find firewalls between the hosts before anything is installed. It
calls the module three times: a new host starts to listen on the ports of its future servers, every
host connects to its `targets`, and the listeners are stopped. The playbook hosts tries further
ports after it has opened them.
"""

DOCUMENTATION = r"""
module: rmq_reach
short_description: Find ports that are blocked between hosts
description:
  - With I(targets), connects to each and closes the connection without sending anything.
  - Otherwise it ends the listener of an earlier call, and starts one on I(listen) that lives for I(seconds) at most.
author: [broker_trio]
attributes:
  check_mode: {support: full, description: "Works as a real run does, because nothing stays changed."}
  diff_mode: {support: none, description: Changes nothing.}
options:
  targets:
    description:
      - The ports to connect to. Each has C(address) and C(port), and for the error message C(host) and C(remedy).
      - A refused connection counts as blocked only if the target's C(listens) is true.
    type: list
    elements: dict
    default: []
  timeout: {description: Seconds to wait for a connection., type: float, default: 10}
  address: {description: The address to listen on., type: str, default: ''}
  listen:
    description: Ports to listen on, so that other hosts can test them before a server runs here.
    type: list
    elements: int
    default: []
  seconds: {description: "Seconds after which the listener exits, unless a later call has stopped it.", type: float, default: 300}
"""

EXAMPLES = r"""
- name: Connect to a nameserver
  broker_trio.cluster.rmq_reach:
    targets: [{host: ns1, address: 10.0.0.1, port: 9876, listens: true, remedy: open the port}]
"""

RETURN = r"""
blocked:
  description: A line for each host and cause.
  returned: always
  type: list
listening:
  description: The ports on which it listens now.
  returned: success
  type: list
"""

import contextlib
import os
import select
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

from ansible.module_utils.basic import AnsibleModule

NAME = "broker-trio-try"  # The listener's process name; rmq_host does not count its ports as taken.
CONTROL = "\0broker-trio-try "  # an abstract socket, which leaves no file
THREADS_MAX = 64


def cause_of(target, timeout):
    """Why a connection fails; "" if it arrives."""
    try:
        socket.create_connection((target["address"], target["port"]), timeout).close()
    except ConnectionRefusedError:
        return "refused, although it listens" if target["listens"] else ""
    except OSError as error:
        return (error.strerror or "timed out").lower()
    return ""


def blocked(targets, timeout):
    with ThreadPoolExecutor(THREADS_MAX) as pool:
        causes = list(pool.map(lambda each: (each, cause_of(each, timeout)), targets))
    ports = {}
    for each, cause in causes:
        if cause:
            key = (each["host"], each["address"], cause, each["remedy"])
            ports.setdefault(key, []).append(str(each["port"]))
    return [
        "cannot connect to %s (%s) on port %s: %s; %s" % (*key[:2], ", ".join(listed), *key[2:])
        for key, listed in ports.items()
    ]


def end_listener(address):
    """Stop the listener of an earlier call, and wait until its sockets are closed."""
    with socket.socket(socket.AF_UNIX) as control:
        control.settimeout(30)
        if control.connect_ex(CONTROL + address) == 0:
            with contextlib.suppress(ConnectionResetError):
                control.recv(1)


def start_listener(address, ports, seconds):
    """Listen in a child process. It never calls `accept`: the kernel completes the handshakes."""
    family, _, _, _, where = socket.getaddrinfo(address, 0, type=socket.SOCK_STREAM)[0]
    sockets = [
        socket.create_server((where[0], port), family=family, backlog=4096) for port in ports
    ]
    sockets.append(socket.socket(socket.AF_UNIX))
    sockets[-1].bind(CONTROL + address)
    sockets[-1].listen()
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # ssh may hang up before the child has left
    if os.fork() == 0:
        try:
            os.setsid()
            nothing = os.open(os.devnull, os.O_RDWR)
            for stream in (0, 1, 2):  # or ssh would wait for it
                os.dup2(nothing, stream)
            with open("/proc/self/comm", "w") as comm:
                comm.write(NAME)
            select.select(sockets[-1:], [], [], seconds)
            for each in sockets:
                each.close()
        finally:
            os._exit(0)
    for each in sockets:
        each.close()


def main():
    module = AnsibleModule(
        argument_spec={
            "targets": {"type": "list", "elements": "dict", "default": []},
            "timeout": {"type": "float", "default": 10},
            "address": {"type": "str", "default": ""},
            "listen": {"type": "list", "elements": "int", "default": []},
            "seconds": {"type": "float", "default": 300},
        },
        supports_check_mode=True,
    )
    params = module.params
    lines = blocked(params["targets"], params["timeout"])
    if lines:
        module.fail_json(msg="; ".join(lines), blocked=lines)
    if not params["targets"]:
        end_listener(params["address"])
    if params["listen"]:
        try:
            start_listener(params["address"], params["listen"], params["seconds"])
        except OSError as error:
            module.fail_json(msg="cannot listen on %s: %s" % (params["address"], error), blocked=[])
    module.exit_json(changed=False, blocked=[], listening=params["listen"])


if __name__ == "__main__":
    main()
