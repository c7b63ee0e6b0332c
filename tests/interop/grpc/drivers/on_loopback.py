"""Runs the script that its argument names, with the official Python client kept on loopback.

Unless it knows its own address, that client connects a UDP socket to a public one to learn it. The
audit hook stops the process if a later version points any other socket of Python elsewhere.
"""

import os
import runpy
import sys


def refuse_others(event, arguments):
    address = arguments[1] if event in {"socket.connect", "socket.sendto"} else None
    if isinstance(address, tuple) and address[0] != "127.0.0.1":
        os.write(2, f"the client addresses {address}\n".encode())
        os._exit(1)


sys.addaudithook(refuse_others)
from rocketmq.v5.util import Misc  # noqa: E402 -- after the hook

Misc._Misc__LOCAL_IP = "127.0.0.1"
runpy.run_path(sys.argv[1], run_name="__main__")
