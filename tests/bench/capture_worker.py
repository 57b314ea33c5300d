"""The Python load of capture.py: capture_worker.py PAYER_DSN PAYEE_DSN WORKERS ACCOUNTS

Each worker is a process. Input and output are those of transfer_load.
"""

import json
import multiprocessing
import random
import sys
import time

import treaty
from treaty.psycopg import Connection

connections = []


def connect():
    connections.extend(Connection.connect(dsn, autocommit=True) for dsn in sys.argv[1:3])


def run_until(end):
    done = []
    while (began := time.monotonic()) < end:
        accounts = [random.randint(1, int(sys.argv[4])) for _ in connections]

        def transfer(accounts=accounts):
            for connection, amount, account in zip(connections, (-1, 1), accounts, strict=True):
                connection.execute("UPDATE account SET balance = balance + %s WHERE id = %s", (amount, account))

        treaty.retry("transfer", transfer)
        done.append((time.monotonic() - began, *accounts))
    return done


with multiprocessing.get_context("fork").Pool(int(sys.argv[3]), connect) as pool:
    for line in sys.stdin:
        start = time.monotonic()
        runs = pool.map(run_until, [start + int(line) / 1000] * int(sys.argv[3]), 1)
        seconds, payers, payees = zip(*sorted(transfer for run in runs for transfer in run), strict=True)
        print(
            json.dumps(
                {
                    "transfers": len(seconds),
                    "conflicts": 0,
                    "sum_from": sum(payers),
                    "sum_to": sum(payees),
                    "us": (time.monotonic() - start) * 1e6,
                    "p50_us": seconds[len(seconds) // 2] * 1e6,
                    "p99_us": seconds[len(seconds) * 99 // 100] * 1e6,
                }
            ),
            flush=True,
        )
