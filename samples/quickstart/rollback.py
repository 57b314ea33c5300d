import os

import treaty.psycopg

bank_a = treaty.psycopg.Connection.connect(os.environ["TREATY_DIRECT_1"], autocommit=True)
bank_b = treaty.psycopg.Connection.connect(os.environ["TREATY_DIRECT_2"], autocommit=True)


def show(when: str) -> None:
    rows = [db.execute("TABLE demo_account").fetchone() for db in (bank_a, bank_b)]
    print(f"{when} {rows}\n", end="")  # one write, which the log of `treaty dev` cannot split


with treaty.outside():  # the setup belongs to no global transaction
    for db, name in (bank_a, "ann"), (bank_b, "bob"):
        db.execute("CREATE TABLE IF NOT EXISTS demo_account (id text PRIMARY KEY, balance int)")
        db.execute("INSERT INTO demo_account VALUES (%s, 100) ON CONFLICT DO NOTHING", [name])
show("before")


def transfer() -> None:
    bank_a.execute("UPDATE demo_account SET balance = balance - 30 WHERE id = 'ann'")
    bank_b.execute("UPDATE demo_account SET balance = balance + 30 WHERE id = 'bob'")
    show("during")  # each database has committed: 70 and 130
    raise RuntimeError("payment declined")


try:
    treaty.retry("transfer", transfer)  # one global transaction, repeated after a conflict
except RuntimeError:
    show("after ")  # Treaty has restored both: 100 and 100
