import os

import treaty.psycopg
import treaty.wsgi
from flask import Flask, request
from psycopg_pool import ConnectionPool

pool = ConnectionPool(os.environ["WALLET_DB"], connection_class=treaty.psycopg.Connection, open=True)
app = Flask(__name__)
app.wsgi_app = treaty.wsgi.Middleware(app.wsgi_app, join=["/pay"])


@app.post("/pay")
def pay() -> tuple[str, int]:
    with pool.connection() as db:
        paid = db.execute(
            "UPDATE account SET balance = balance - %(price)s WHERE name = %(buyer)s AND balance >= %(price)s",
            request.json,
        )
        return ("paid", 200) if paid.rowcount else ("too little money", 402)
