"""Runs the recipes of docs/guides/messages.md, each with its queue's own worker.

Each service takes orders at /order, and loses its first response to a delivery. A job adds a row to `mails`.
"""

import re
import shutil
import sys
from pathlib import Path

from direct_world import Direct
from world import ROOT, Process, World, fetch, output, until

HERE = Path(__file__).resolve().parent
OUT = Path(ROOT, "build/applications/node")
PAGE = Path(ROOT, "docs/guides/messages.md").read_text(encoding="utf-8").split("\n## Job queues\n")[1]


def install_node() -> None:
    package = OUT / "package"
    shutil.copytree(
        Path(ROOT, "clients/typescript"),
        package,
        dirs_exist_ok=True,
        ignore=shutil.ignore_patterns("node_modules", "dist"),
    )
    for name in "package.json", "package-lock.json":
        shutil.copy(HERE / name, OUT)
    for folder in package, OUT:
        output("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", cwd=folder)
    output("npm", "run", "prepack", cwd=package)
    (OUT / "node_modules/treaty").symlink_to(package)


def run_recipe(world: World, queue: str, jobs: str, interpreter: str, source: str, language: str) -> None:
    (recipe,) = re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)
    program = OUT / source.removesuffix(".in")
    program.write_text(
        re.sub(
            r"(#|//) RECIPE",
            lambda _: recipe.replace("http://shop:8080", world.service_url),
            (HERE / source).read_text(),
        )
    )
    db = Direct(world)
    db.admin(
        "CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE mails (id int); GRANT ALL ON orders, mails TO shop"
    )
    db.install()
    env = db.service_env() | {"QUEUE_URL": db.url("shop") + "?options=-ctreaty.strict%3Doff"}
    worker = Process([interpreter, program, "worker"], f"{world.folder}/{queue}-worker.log", env).start()
    until("the worker has made its tables", lambda: "ready" in worker.log_text() or not worker.runs())
    assert worker.runs(), worker.tail()
    service = (
        Process([interpreter, program, "service"], f"{world.folder}/{queue}.log", env)
        .start()
        .listening(world.service_port)
    )

    def place(order: int) -> str:
        xid = world.tc.begin()
        assert fetch(world.service_url + "/order", {"xid": xid, "order": order}, raw=True)[0] == 200, service.tail()
        return xid

    def sell(order: int) -> None:
        xid = place(order)
        world.tc.decide(xid, "commit")
        assert world.tc.outcome(xid) == "Committed"
        until(
            f"the job of order {order} runs",
            lambda: db.admin(f"SELECT 1 FROM mails WHERE id = {order}") or not worker.runs(),
        )

    sell(1)
    assert "lost a response" in service.log_text(), service.tail()
    failing = place(2)
    sell(3)  # beside an undecided order
    assert world.tc.decide(failing, "rollback") == "Rollbacked"
    sell(4)
    assert worker.runs() and "40001" not in worker.log_text(), worker.tail()
    for table in "orders", "mails":
        assert db.admin(f"SELECT id FROM {table} ORDER BY 1") == [("1",), ("3",), ("4",)], table
    said = output(world.build + "/bin/treaty", "at", "check", db.url("agent"))
    assert f"refused: {jobs} is an outbox or a job table" in said, said
    for process in service, worker, db.agent:
        process.kill()
    print(queue, "ok", flush=True)


def main(build: str) -> None:
    install_node()
    world = World(build)
    run_recipe(world, "Procrastinate", "procrastinate_jobs", sys.executable, "procrastinate_shop.py.in", "python")
    run_recipe(world, "pg-boss", "job", "node", "pg_boss_shop.mjs.in", "js")


main(sys.argv[1])
