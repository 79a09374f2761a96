"""Acquires and releases a tooz lock in a loop, and prints one word for each event.

Usage: contender.py URL LOCK FOLDER

Keeps the lock once FOLDER/hold exists. The holder also locks FOLDER/guard, so the kernel detects a second holder.
"""

import fcntl
import os
import random
import signal
import sys
import time
from pathlib import Path

import etcd3gw
from tooz import ToozError, coordination
from tooz.locking import Lock

WORK_SECONDS = 0.1


def acquire(lock: Lock) -> None:
    while True:
        # tooz has no queue; random pauses give each contender its turn.
        time.sleep(random.uniform(0, 3 * WORK_SECONDS))
        try:
            if lock.acquire(blocking=False):
                return
            print("refused", flush=True)
        except ToozError as error:
            print("error:", error, flush=True)


def work(folder: Path) -> None:
    with open(folder / "guard", "w") as guard:
        try:
            fcntl.flock(guard, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("overlap")
        if (folder / "hold").exists():
            print("holding", flush=True)
            signal.pause()
        time.sleep(WORK_SECONDS)


def main(url: str, name: str, folder: str) -> None:
    # In Debian 12, tooz 3.1 passes `api_path`, which etcd3gw 2.0 accepts in its class but not in this function.
    etcd3gw.client = etcd3gw.Etcd3Client
    coordinator = coordination.get_coordinator(url, str(os.getpid()).encode())
    coordinator.start(start_heart=True)
    lock = coordinator.get_lock(name.encode())
    while True:
        acquire(lock)
        work(Path(folder))
        if not lock.release():
            sys.exit("the lock was lost before its release")
        print("released", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
