"""Tries to write to each PostgreSQL server in turn, one write at a time.

Usage: observer.py CONNECTION_STRING...

Prints `committed INDEX START_TIME` for each committed write, with the start time of that server.
"""

import sys
import time

import psycopg2
from psycopg2.extensions import connection

INTERVAL_SECONDS = 0.1
WRITE = """
    CREATE TABLE IF NOT EXISTS writes (at timestamptz);
    INSERT INTO writes VALUES (now()) RETURNING extract(epoch FROM pg_postmaster_start_time())
"""


class Server:
    def __init__(self, address: str) -> None:
        self.address = address
        self.session: connection | None = None

    def write(self) -> str | None:
        """Returns the server's start time, or None if it is down or read-only."""
        try:
            if self.session is None or self.session.closed:
                # Refused writes would fill the log of a replica.
                self.session = psycopg2.connect(self.address, options="-c log_min_messages=fatal")
                self.session.autocommit = True
            with self.session.cursor() as cursor:
                cursor.execute(WRITE)
                return str(cursor.fetchone()[0])
        except psycopg2.Error:
            return None


def main(*addresses: str) -> None:
    servers = [Server(address) for address in addresses]
    while True:
        for index, server in enumerate(servers):
            if started := server.write():
                print("committed", index, started, flush=True)
        time.sleep(INTERVAL_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
