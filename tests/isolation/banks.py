"""Two banks transfer to each other. Each keeps its local transaction open during the call, so their locks form cycles."""

import threading
from collections import Counter
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

from lab import LONG, SEED, Database, query, run_clients, treaty
from treaty.requests import Session
from treaty.wsgi import Middleware

ACCOUNTS = 20 if LONG else 6  # in each bank
SCHEMA = [
    "CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL)",
    "INSERT INTO account VALUES " + ", ".join(f"({n}, 0)" for n in range(ACCOUNTS)),
]
banks = [Database(name, SCHEMA) for name in ("north", "south")]
ledger, attempts, lock = Counter(), [], threading.Lock()


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads, request_queue_size = True, 64


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *arguments):
        pass


def credit(environ, start_response):
    bank, account, amount = map(int, environ["PATH_INFO"].split("/")[2:])
    with banks[bank].connect() as db, db.begin():
        query(db, f"UPDATE account SET balance = balance + {amount} WHERE id = {account}")
    start_response("204 No Content", [])
    return []


server = make_server("127.0.0.1", 0, Middleware(credit, join=["/credit/"]), Server, QuietHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
ORIGIN = f"http://127.0.0.1:{server.server_port}"


def transfer(bank, payer, payee, amount, meeting=None):
    runs = []

    def attempt():
        runs.append(None)
        with banks[bank].connect() as db, db.begin(), Session(origins=[ORIGIN]) as http:
            query(db, f"UPDATE account SET balance = balance - {amount} WHERE id = {payer}")
            if meeting and len(runs) == 1:
                meeting.wait(30)
            http.post(f"{ORIGIN}/credit/{1 - bank}/{payee}/{amount}").raise_for_status()

    treaty.retry("transfer", attempt)
    with lock:
        ledger.update({(bank, payer): -amount, (1 - bank, payee): amount})
        attempts.append(len(runs))


def random_transfer(rng):
    transfer(rng.randrange(2), rng.randrange(ACCOUNTS), rng.randrange(ACCOUNTS), rng.randint(1, 99))


# One cycle is certain: both have debited before either calls.
meeting, sides = threading.Barrier(2), [0, 1]
run_clients(2, 1, lambda rng: transfer(sides.pop(), 0, 0, rng.randint(1, 99), meeting))
assert sorted(attempts) == [1, 2], attempts
longest = run_clients(8, 250 if LONG else 25, random_transfer)
books = {
    (n, int(key)): int(balance) for n, bank in enumerate(banks) for key, balance in bank.admin("SELECT * FROM account")
}
assert books == {key: ledger[key] for key in books}, (SEED, books, ledger)
print(f"transfers by their attempts: {sorted(Counter(attempts).items())}; the longest took {longest:.1f} s")
