#!/usr/bin/env python3
"""Lets a service on libtreaty and one on a package call each other. The tables are the oracle.

usage: run.py BUILD_DIR LANGUAGE [WORD…]

Neither lists the other in TREATY_NO_RECEIPTS. PostgreSQL has capture and a service role.
The package reaches MySQL through a strict proxy. Only the cases whose names have all words run, and
`nginx` only if a word names it.
"""

import itertools
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).parents[1]))
from cases import FAIL, block, catch, insert, outside, same, sql, unique  # noqa: E402
from direct_world import Direct  # noqa: E402
from receipt_cases import BAD_GATEWAY, call, lose, page, repeat, strip  # noqa: E402
from receipt_world import Gateway  # noqa: E402
from world import LONG, ROOT, Process, World, fetch, free_port, until  # noqa: E402


class HastyGateway(Gateway):
    """libtreaty sends no TX-Queue, so a package's callee would wait 10 s for each conflict."""

    def answer(self, request, body):
        if "TX-XID" in request.headers and "TX-Queue" not in request.headers:
            request.headers["TX-Queue"] = request.headers["TX-XID"]
        return super().answer(request, body)


gateway = HastyGateway()


class Side:
    def __init__(self, name, program, env):
        port = free_port()
        self.name, self.port, self.url = name, port, f"http://127.0.0.1:{port}"
        self.process = Process([program], f"{world.folder}/{name}-{port}.log", env | {"PORT": str(port)})
        self.start()
        hooks = {db: db for db in world.sql} if name == "c" else fetch(self.url + "/info")[1]["hooks"]
        self.hooks = {db: hook for hook, db in reversed(hooks.items())}

    def start(self):
        self.process.start().listening(self.port)

    def to(self, *fault, route="/run"):
        return gateway.to(self.url + route, *fault)

    def run(self, *steps, xid=None):
        return fetch(self.url + "/run", {"steps": steps, "client": {}}, {"TX-XID": xid} if xid else {})[1]

    def meanwhile(self, action):
        return {"do": "call", "body": {}, "url": world.peer.on(lambda _: action() and None)}


class Order:
    """Counters in one database, each of which starts at 0."""

    def __init__(self, db):
        self.db, self.id = db, unique()
        world.sql[db](
            "INSERT INTO items VALUES " + ", ".join(f"('{self.id}{n}', 0)" for n in ("ordered", "paid", "fee"))
        )

    def add(self, side, name="paid", local="auto", condition=""):
        return sql(side.hooks[self.db], local, f"UPDATE items SET n = n + 1 WHERE id = '{self.id}{name}'{condition}")

    def read(self, side):
        return sql(side.hooks[self.db], "auto", f"SELECT n FROM items WHERE id = '{self.id}paid'")

    def books(self):
        rows = world.sql[self.db](f"SELECT id, n FROM items WHERE id LIKE '{self.id}%' AND n <> 0")
        return {name.removeprefix(self.id): int(n) for name, n in rows}

    def place(self, caller, *steps, **options):
        """Returns the books and the error's text. The caller's answer must agree with the coordinator."""
        answer = caller.run(block(self.add(caller, "ordered"), *steps, **options))
        self.xids = [result for result in answer["results"] if isinstance(result, str)]
        outcomes = [world.tc.outcome(xid) == "Committed" for xid in self.xids]
        same((answer, outcomes), (answer, [False] * (len(outcomes) - 1) + [not answer["error"]]))
        return self.books(), (answer["error"] or {}).get("text", "")

    def commits(self, caller, *steps, attempts=1, **books):
        same(self.place(caller, *steps, attempts=attempts), ({"ordered": 1} | books, ""))

    def rolls_back(self, caller, *steps, because="", **options):
        books, text = self.place(caller, *steps, **options)
        assert text and because in text and not books, (text, books)

    def hold(self, side):
        """Leaves `paid` undecided, and returns a function that rolls that back."""
        holder = world.tc.begin()
        same(side.run(self.add(side), xid=holder)["error"], None)
        return lambda: world.tc.decide(holder, "rollback")


# Each of these runs in both directions.


def right_programs_commit(db, caller, callee):
    (o := Order(db)).commits(caller, *[call(callee.to(), o.add(callee, local="commit"))] * 2, paid=2)
    (o := Order(db)).commits(caller, call(callee.to(repeat), o.read(callee)))
    declined = catch(call(callee.to(), (o := Order(db)).add(callee, condition=" AND n >= 100"), status=402))
    unreached = catch(call(callee.to(lambda _: BAD_GATEWAY)))
    o.commits(caller, declined, unreached, catch(call(callee.to(), FAIL)), call(callee.to(), o.add(callee)), paid=1)
    (o := Order(db)).commits(caller, catch(call(callee.to(), o.add(callee, "fee"), status=402)), fee=1)


def a_gateway_cannot_repeat_or_answer_a_call(db, caller, callee):
    o = Order(db)
    for local in "auto", "commit":
        # Only a commit that has not waited for the key says this.
        o.rolls_back(caller, call(callee.to(repeat), o.add(callee, local=local)), because="has no receipt")
    for fault in page, strip:
        o.rolls_back(caller, catch(call(callee.to(fault), o.add(callee))), because="without a receipt")
    o.rolls_back(caller, catch(call(callee.to(lose), o.add(callee))), because="has no receipt")
    o.rolls_back(caller, catch(call(callee.to(), o.add(callee), FAIL)), because="has no receipt")


def receipts_pass_through_a_service_in_between(db, caller, callee):
    def nested(outer, inner):
        return catch(call(callee.to(*outer), catch(call(caller.to(*inner), o.add(caller, "fee")))))

    o = Order(db)
    for faults in ([repeat], []), ([], [repeat]), ([], [page]), ([], [lose]), ([lose], []):
        o.rolls_back(caller, nested(*faults))
    o.commits(caller, nested([], []), fee=1)


def a_conflict_repeats_the_block(db, caller, callee):
    """Its code, and that of each service in between, passes over the error."""
    for local, is_nested in ("auto", False), ("commit", False), ("auto", True):
        o = Order(db)
        release = caller.meanwhile(o.hold(callee))
        pay = call(callee.to(), catch(o.add(callee, local=local)))
        o.commits(caller, catch(call(caller.to(), catch(pay)) if is_nested else pay), release, attempts=5, paid=1)
        same(len(o.xids), 2)


def a_route_that_does_not_join_leaves_nothing(db, caller, callee):
    o = Order(db)
    for step in o.add(callee), o.read(callee), block(o.add(callee)):
        o.rolls_back(caller, call(callee.to(route="/public/run"), catch(step)))
    o.commits(caller, call(callee.to(route="/public/run"), outside(o.add(callee))), paid=1)


# These need the package for one end.


def a_thrown_decline_passes_through_c(db, c, package):
    o, declined = Order(db), call(package.to(), FAIL, declines=True)
    for caller, step in (c, declined), (package, call(c.to(), o.add(c), declined)):
        answer = caller.run(block(o.add(caller, "ordered"), step))
        assert answer["error"]["kind"] == "rolled_back" and "'declined': True" in str(answer["results"]), answer
        same(("Rollbacked" in world.tc.outcome(answer["results"][0]), o.books()), (True, {}))


# These are about the C service alone.


def a_handler_cannot_pass_over_lost_work(db, c):
    o = Order(db)
    duplicate = insert(o.id + "fee")
    o.rolls_back(c, call(c.to(), o.add(c, local="open")))
    assert "had not finished" in c.process.log_text()
    if db == "postgresql":  # there, the COMMIT after an error says ROLLBACK and succeeds
        heedless = sql(db, "commit", *o.add(c)["statements"], duplicate) | {"heedless": True}
        o.rolls_back(c, call(c.to(), heedless))
    else:
        refused = catch(sql(db, "auto", "DROP TABLE items"))
        o.rolls_back(c, call(c.to(), refused))
        o.rolls_back(c, call(c.to(), refused, o.add(c)))
        o.rolls_back(c, refused, because="went on after a failure")
    o.commits(c, call(c.to(), catch(sql(db, "auto", duplicate)), o.add(c)), paid=1)


def a_helper_threads_work_needs_the_receipt(db, c):
    o = Order(db)
    helper = {"do": "thread", "steps": [o.add(c)]}
    o.rolls_back(c, call(c.to(repeat), helper), because="has no receipt")
    o.rolls_back(c, call(c.to(), {"do": "unbound", "steps": [o.add(c)]}), because="treaty_outside()")
    o.commits(c, call(c.to(), helper), {"do": "thread", "steps": [call(c.to(), o.add(c, "fee"))]}, paid=1, fee=1)


def retry_repeats_only_an_open_conflict(db, c):
    for shape, local in itertools.product(({}, {"neutral": True}), ("auto", "commit")):
        o = Order(db)
        pay, release = o.add(c, local=local) | shape, c.meanwhile(o.hold(c))
        books, error = o.place(c, pay, attempts=2)
        same((books, bool(error), len(o.xids)), ({"paid": 1}, True, 2))  # that is the holder's
        o.commits(c, catch(pay), release, attempts=3, paid=1)
        same(len(o.xids), 2)
    o = Order(db)
    o.commits(c, catch(o.add(c)), c.meanwhile(o.hold(c)), o.add(c), paid=1)
    (o := Order(db)).rolls_back(c, o.add(c), FAIL, attempts=3)
    same(len(o.xids), 1)


def nginx_and_kills_leave_the_books_exact(db, start):
    """Buyers move money among a few accounts, in both directions. nginx repeats, delays and answers their calls."""
    seed = int(os.environ.get("SEED", random.randrange(10**6)))
    rng, prefix, done, placed = random.Random(seed), unique(), threading.Event(), []
    accounts = [f"{prefix}a{n}" for n in range(8)]
    world.sql[db]("INSERT INTO items VALUES " + ", ".join(f"('{name}', 0)" for name in accounts))
    sides = [[start(kind) for _ in range(2)] for kind in ("c", "package")]
    nginx = start_nginx(sides)

    def buy(rng):
        while not done.is_set():
            order, kind, (payer, payee) = prefix + "o" + unique()[:12], rng.randrange(2), rng.sample(accounts, 2)
            caller, callee = rng.choice(sides[kind]), sides[1 - kind][0]
            credit = sql(callee.hooks[db], "auto", f"UPDATE items SET n = n + 1 WHERE id = '{payee}'")
            pause = {"do": "sleep", "wait_ms": rng.choice([0] * 14 + [800])}
            steps = [
                sql(caller.hooks[db], "commit", insert(order), f"UPDATE items SET n = n - 1 WHERE id = '{payer}'"),
                call(f"{nginx_url}/{1 - kind}/run", credit, pause),
                *[FAIL] * (rng.random() < 0.1),
            ]
            try:
                error = caller.run(block(*steps, attempts=4, timeout_ms=4000))["error"]
            except OSError, ValueError, TypeError:
                error = {"kind": "unknown"}
                time.sleep(0.1)
            placed.append((order, payer, payee, error and error["kind"]))

    with ThreadPoolExecutor(5) as pool:
        buyers = [pool.submit(buy, random.Random(rng.random())) for _ in range(5)]
        try:
            for victim in rng.sample([*sides[0], *sides[1]], 4) * (5 if LONG else 1) + [None]:
                goal = sum(not error for *_, error in placed) + 8
                until("more orders commit", lambda goal=goal: sum(not error for *_, error in placed) >= goal, 120)
                if victim:
                    victim.process.kill()
                    victim.start()
        finally:
            done.set()
    for buyer in buyers:
        buyer.result()
    until("all have ended", lambda: not world.tc.api("transactions?state=unfinished")["transactions"])
    books, expected = dict(world.sql[db](f"SELECT id, n FROM items WHERE id LIKE '{prefix}%'")), Counter()
    for order, payer, payee, error in placed:
        assert error == "unknown" or (order in books) == (not error), (seed, order, error)
        if order in books:
            expected.update({payer: -1, payee: 1})
    same((seed, {name: int(books[name]) for name in accounts}), (seed, {name: expected[name] for name in accounts}))
    log = Path(nginx.argv[2], "access.log").read_text().splitlines()
    faults = {"repeated": sum("," in line for line in log), "answered": sum(line == "200 -" for line in log)}
    print(f"{db}: {dict(Counter(error or 'committed' for *_, error in placed))}; nginx has {faults}", flush=True)
    assert all(faults.values()), (seed, faults)
    for process in nginx, *(side.process for pair in sides for side in pair):
        process.kill()


def start_nginx(sides):
    folder = Path(world.folder, "nginx-" + unique())
    folder.mkdir()
    paths = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    routes = upstreams = ""
    for number, replicas in enumerate(sides):
        servers = "".join(f"server 127.0.0.1:{side.port} max_fails=0;" for side in replicas)
        upstreams += f"upstream side{number} {{ {servers} }}"
        routes += f"location /{number}/ {{ if ($answers) {{ return 200 '{{}}'; }} proxy_pass http://side{number}/; }}"
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{
            log_format short '$status $upstream_status'; access_log access.log short; {paths} {upstreams}
            split_clients $request_id $answers {{ 15% 1; * 0; }}
            limit_req_zone $server_port zone=all:32k rate=40r/s;
            server {{
                listen 127.0.0.1:{urlsplit(nginx_url).port}; limit_req zone=all burst=100;
                proxy_read_timeout 500ms; proxy_next_upstream error timeout non_idempotent;
                {routes}
            }}
        }}""")
    process = Process(["/usr/sbin/nginx", "-p", folder, "-c", "nginx.conf"], f"{folder}.log")
    return process.start().listening(urlsplit(nginx_url).port)


def main(build, language, *words):
    global world, nginx_url
    out = Path(ROOT, "build/clients", language)
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([f"{ROOT}/tests/clients/{language}/build", out], check=True)
    world, nginx_url = Direct(World(build)), f"http://127.0.0.1:{free_port()}"
    world.install()
    world.world.need_proxy("mysql")
    mysql = urlsplit(world.urls["mysql"])

    def start(kind):
        if kind == "package":
            peers = {"PEERS": f"{gateway.url},{world.peer.url},{nginx_url}"}
            program = out / ("service-wsgi" if language == "python" else "service")
            return Side(language, program, world.service_env() | peers)
        env = {name: world.service_env()[name] for name in ("POSTGRESQL_URL", "SQLITE_PATH")}
        env |= {"MYSQL_PORT": str(mysql.port), "MYSQL_DATABASE": mysql.path[1:]}
        env |= {"COORDINATOR": world.tc.address, "LOCK_WAIT_MS": "150"}
        return Side("c", f"{build}/tests/clients/c-service", env)

    c, package = start("c"), start("package")
    both_ways = (
        right_programs_commit,
        a_gateway_cannot_repeat_or_answer_a_call,
        receipts_pass_through_a_service_in_between,
        a_conflict_repeats_the_block,
        a_route_that_does_not_join_leaves_nothing,
    )
    alone = a_handler_cannot_pass_over_lost_work, a_helper_threads_work_needs_the_receipt
    cases = []
    for db in "postgresql", "mysql":
        cases += [(case, db, *pair) for case in both_ways for pair in ((c, package), (package, c))]
        cases += [(a_thrown_decline_passes_through_c, db, c, package)]
        cases += [(nginx_and_kills_leave_the_books_exact, db, start)] * ("nginx" in words)
    if language == "python":
        cases += [(case, db, c) for case in (*alone, retry_repeats_only_an_open_conflict) for db in world.sql]
    cases = [case for case in cases if all(word in f"{case[0].__name__}[{case[1]}]" for word in words)]
    for case, db, *sides in cases:
        began = time.monotonic()
        title = f"{case.__name__}[{db}] " + " to ".join(side.name for side in sides if isinstance(side, Side))
        try:
            case(db, *sides)
        except AssertionError:
            print(f"FAILED {title}", *(side.process.tail() for side in (c, package)), sep="\n", flush=True)
            raise
        print(f"ok {time.monotonic() - began:5.2f}s {title}", flush=True)
    return 0 if cases else "no case matches"


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
