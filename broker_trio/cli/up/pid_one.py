"""Does the work of init where `up` is the first process of a container.

The kernel makes PID 1 the parent of every orphan, and drops each signal for which it has no
handler. So PID 1 only reaps and forwards signals, and `up` goes on as its child: a reaper inside
`up` would take the exit codes of the servers away from the tasks that wait for them.
"""

import os
import signal

from broker_trio.cli.common.ending import ending_signals


def leave_pid_one() -> None:
    """Return in a process that is not PID 1. Call it before any thread is started.

    PID 1 forks, and only its child returns. The parent forwards the ending signals to that child
    and reaps all processes. When the child exits, the parent exits with the same code, or as a
    shell does with 128 + N after signal N.
    """
    if os.getpid() != 1:
        return
    awaited = {*ending_signals(), signal.SIGCHLD}
    before = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return
    while True:
        if (number := signal.sigwait(awaited)) != signal.SIGCHLD:
            os.kill(child, number)
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == child:
                code = os.waitstatus_to_exitcode(ended[1])
                os._exit(code if code >= 0 else 128 - code)
