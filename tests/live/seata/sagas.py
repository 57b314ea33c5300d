#!/usr/bin/env python3
"""Sagas of Seata's own engine, with treatyd as its coordinator.

usage: sagas.py SOURCE_DIR BUILD_DIR FOLDER

A service on Seata's published client runs sagas that pay for an order and send it,
and keeps its log of them in a PostgreSQL. They succeed, are compensated, get stuck on
both ways, and lose their process and treatyd by kill -9. Another process of the
service ends what is open, each time as its machine says. FOLDER is that of clients.py.
"""

import json
import os
import sys
import tempfile
from typing import Any

from clients import Coordinator, Database, Service, check_equal, end_all, fetch, until, with_servers

TABLES = """
CREATE TABLE seata_state_machine_def (
  id TEXT PRIMARY KEY, name TEXT, tenant_id TEXT, app_name TEXT, type TEXT,
  comment_ TEXT, ver TEXT, gmt_create TIMESTAMP(3), status TEXT, content TEXT,
  recover_strategy TEXT);
CREATE TABLE seata_state_machine_inst (
  id TEXT PRIMARY KEY, machine_id TEXT, tenant_id TEXT, parent_id TEXT,
  gmt_started TIMESTAMP(3), business_key TEXT, start_params TEXT,
  gmt_end TIMESTAMP(3), excep BYTEA, end_params TEXT, status TEXT,
  compensation_status TEXT, is_running BOOLEAN, gmt_updated TIMESTAMP(3));
CREATE TABLE seata_state_inst (
  id TEXT, machine_inst_id TEXT, name TEXT, type TEXT, service_name TEXT,
  service_method TEXT, service_type TEXT, business_key TEXT,
  state_id_compensated_for TEXT, state_id_retried_for TEXT,
  gmt_started TIMESTAMP(3), is_for_update BOOLEAN, input_params TEXT,
  output_params TEXT, status TEXT, excep BYTEA, gmt_updated TIMESTAMP(3),
  gmt_end TIMESTAMP(3), PRIMARY KEY (id, machine_inst_id));
CREATE TABLE orders (id TEXT PRIMARY KEY, paid INT DEFAULT 0, sent INT DEFAULT 0);
CREATE TABLE calls (id TEXT, step TEXT);
CREATE TABLE mood (step TEXT PRIMARY KEY, says TEXT);
"""
LONG_MS, SHORT_MS = 600000, 20000


def step(method: str, **more: Any) -> dict[str, Any]:
    return {
        "Type": "ServiceTask",
        "ServiceName": "shop",
        "ServiceMethod": method,
        "IsForUpdate": True,
        "Input": ["$.[order]"],
        **more,
    }


def machine(name: str, gives_up: bool, **more: Any) -> dict[str, Any]:
    """If its second step fails, it is undone, or for others to go on with."""
    undo = {"Catch": [{"Exceptions": ["java.lang.Throwable"], "Next": "Undo"}]}
    return {
        "Name": name,
        "Version": "1",
        "StartState": "Pay",
        **more,
        "States": {
            "Pay": step(
                "pay",
                CompensateState="Refund",
                Next="Send",
                Status={"#root == true": "SU", "$Exception{java.lang.Throwable}": "FA"},
            ),
            "Send": step("send", CompensateState="Fetch", Next="Done", **undo if gives_up else {}),
            "Refund": step("refund"),
            "Fetch": step("fetch"),
            "Undo": {"Type": "CompensationTrigger", "Next": "Failed"},
            "Failed": {"Type": "Fail", "ErrorCode": "NOT_SENT", "Message": "not sent"},
            "Done": {"Type": "Succeed"},
        },
    }


MACHINES = [machine("buy", True), machine("insist", False), machine("finish", True, RecoverStrategy="Forward")]


class Shop:
    """Its orders, and the processes that see to them."""

    def __init__(self, classes: str, tc: Coordinator, db: Database) -> None:
        self.classes, self.tc, self.db = classes, tc, db
        self.orders = 0
        os.mkdir(tc.place + "/machines")
        for m in MACHINES:
            with open(f"{tc.place}/machines/{m['Name']}.json", "w", encoding="ascii") as f:
                json.dump(m, f)

    def process(self, timeout_ms: int) -> Service:
        return Service(
            "java",
            "-Xmx256m",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
            "-cp",
            f"{self.classes}:{self.tc.place}/conf",
            "Sagas",
            self.db.jdbc,
            self.tc.place + "/machines",
            str(timeout_ms),
        )

    def order(self) -> str:
        self.orders += 1
        self.db.ask(f"INSERT INTO orders VALUES ('o{self.orders}')")
        return f"o{self.orders}"

    def mood(self, **steps: str) -> None:
        self.db.ask("DELETE FROM mood")
        for name, says in steps.items():
            self.db.ask(f"INSERT INTO mood VALUES ('{name}', '{says}')")

    def state(self, order: str) -> str:
        return self.db.ask(f"SELECT paid, sent FROM orders WHERE id = '{order}'")

    def called(self, order: str, name: str) -> int:
        return int(self.db.ask(f"SELECT count(*) FROM calls WHERE id = '{order}' AND step = '{name}'"))

    def xid(self, order: str) -> str:
        return self.db.ask(f"SELECT id FROM seata_state_machine_inst WHERE start_params LIKE '%\"{order}\"%'")


def by_itself(shop: Shop, a: Service) -> None:
    """The engine ends it, and says how."""
    shop.mood()
    order = shop.order()
    xid, *state = a.do("buy " + order).split()
    check_equal("a saga", (state, shop.state(order)), (["SU", "null"], "1|1"))
    check_equal("a saga", a.do("status " + xid), "Committed")

    shop.mood(send="fails")
    order = shop.order()
    xid, *state = a.do("buy " + order).split()
    check_equal("an undone one", (state[1], shop.state(order)), ("SU", "0|0"))
    check_equal("an undone one", a.do("status " + xid), "Rollbacked")

    shop.mood(pay="fails")
    xid = a.do("buy " + shop.order()).split()[0]
    check_equal("one that did nothing", a.do("status " + xid), "Rollbacked")


def stuck(shop: Shop, a: Service, how: str, failing: str, end: str) -> None:
    """It is told to take it up until the step works."""
    shop.mood(**{"send": "fails", failing: "fails"})
    order = shop.order()
    xid = a.do(f"{how} {order}").split()[0]
    until("it is tried again", lambda: shop.called(order, failing) > 2)
    if "Retrying" not in a.do("status " + xid):
        sys.exit("a saga that got stuck: " + a.do("status " + xid))
    shop.mood()
    until("it has ended", lambda: a.do("status " + xid) == end)
    check_equal("after it got stuck", shop.state(order), "1|1" if end == "Committed" else "0|0")


def annotated(shop: Shop, a: Service) -> None:
    """A method with a compensation, in a transaction of another kind."""
    for end, calls in ("commit", 0), ("rollback", 1):
        order = shop.order()
        a.do(f"annotated {order} {end}")
        check_equal("an annotated method", shop.called(order, "refund"), calls)


def coordinator_dies(shop: Shop, a: Service) -> None:
    shop.mood(send="waits")
    order = shop.order()
    a.send("buy " + order)
    until("it is under way", lambda: shop.called(order, "send") == 1)
    shop.tc.kill()
    shop.tc.start()
    shop.mood()
    xid, *state = a.answer().split()
    check_equal("after a crash", (state, shop.state(order)), (["SU", "null"], "1|1"))
    check_equal("after a crash", a.do("status " + xid), "Committed")


def service_dies(shop: Shop, how: str, state: str, status: str) -> None:
    """Another process takes it up when its time is over, as the machine says."""
    victim = shop.process(SHORT_MS)
    shop.mood()
    victim.say("buy " + shop.order())  # a process's first saga takes seconds
    shop.mood(send="waits")
    order = shop.order()
    victim.send(f"{how} {order}")
    until("it is under way", lambda: shop.called(order, "send") == 1)
    victim.kill()
    shop.mood()
    a = shop.process(SHORT_MS)
    xid = shop.xid(order)
    until("another one ends it", lambda: a.do("status " + xid) == status)
    check_equal("a dead one's saga", shop.state(order), state)
    a.kill()


def play(client: tuple[str, str, str], kind: str, dsn: str) -> None:
    classes = fetch(*client, program="Sagas")
    with tempfile.TemporaryDirectory(prefix="treaty-seata-") as place:
        db = Database(kind, dsn, "sagas_" + client[1].replace(".", "_"))
        db.ask(TABLES)
        shop = Shop(classes, Coordinator(place, db.resource), db)
        a = shop.process(LONG_MS)
        by_itself(shop, a)
        stuck(shop, a, "buy", "refund", "Rollbacked")
        stuck(shop, a, "insist", "send", "Committed")
        if client[0] == "org.apache.seata":  # the old ones have no such mode
            annotated(shop, a)
        coordinator_dies(shop, a)
        a.kill()
        service_dies(shop, "buy", "0|0", "TimeoutRollbacked")
        service_dies(shop, "finish", "1|1", "Committed")
        end_all()
    print("sagas of seata-all " + client[1] + " work", flush=True)


if __name__ == "__main__":
    with_servers(play, "postgresql")
