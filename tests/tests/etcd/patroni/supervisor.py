"""Runs a command until standard input closes, then ends it and everything that it started.

Usage: supervisor.py FOLDER COMMAND...

Patroni detaches PostgreSQL, so killing Patroni is not enough. This process adopts the orphans, like init.
Standard input also closes when the test is killed.
"""

import contextlib
import ctypes
import os
import pwd
import select
import signal
import subprocess
import sys
import time

import psutil

PR_SET_CHILD_SUBREAPER = 36
POLL_SECONDS = 0.05
STOP_SECONDS = 30


def drop_privileges(folder: str) -> None:
    """PostgreSQL refuses to run as root."""
    user = pwd.getpwnam("nobody")
    subprocess.run(["chown", "-R", user.pw_name, folder], check=True)
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)


def reap() -> bool:
    """Collects the children that have ended. Returns whether any remain."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True


def stop_children() -> None:
    """SIGQUIT ends PostgreSQL without a checkpoint, like a crash, but lets it remove its shared memory."""
    deadline = time.monotonic() + STOP_SECONDS
    while reap():
        for child in psutil.Process().children():
            with contextlib.suppress(psutil.NoSuchProcess):
                if time.monotonic() > deadline:
                    child.kill()
                elif child.name() == "postgres" and "--single" not in child.cmdline():
                    child.send_signal(signal.SIGQUIT)
                else:
                    child.terminate()
        time.sleep(POLL_SECONDS)


def main(folder: str, *command: str) -> None:
    if os.getuid() == 0:
        drop_privileges(folder)
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        sys.exit("cannot become a subreaper")
    process = subprocess.Popen(command, cwd=folder, stdin=subprocess.DEVNULL)
    while not select.select([sys.stdin], [], [], POLL_SECONDS)[0]:
        reap()
    process.kill()
    stop_children()


if __name__ == "__main__":
    main(*sys.argv[1:])
