#!/usr/bin/env python3
"""Runs a caller and a callee of the last release beside today's, under capture. The tables are the oracle.

usage: mixed.py BUILD_DIR LANGUAGE

The old service is that release's own, with its own package.
"""

import copy
import sys
from pathlib import Path

sys.dont_write_bytecode = True
from cases import FAIL, Service, block, catch, outside, same  # noqa: E402
from direct_world import Direct  # noqa: E402
from escape_cases import in_participant  # noqa: E402
from mark_cases import DECLINED  # noqa: E402
from receipt_cases import Order, Step, call, repeat  # noqa: E402
from receipt_world import Gateway  # noqa: E402
from released import ROOT, build_service, export  # noqa: E402
from world import Process, World, fetch, free_port  # noqa: E402

gateway = Gateway()


def to(s: Service, route: str = "/run") -> str:
    return gateway.to(s.url + route)


def outcome(s: Service, order: Order, *steps: Step) -> tuple[dict[str, int], list[object]]:
    """Runs a block. Returns the books, and the responses that its code has got."""
    answer = fetch(s.url + "/run", {"steps": [block(order.add("ordered"), *steps)], "client": {}})[1]
    xid, *responses = answer["results"]
    same((answer, s.tc.outcome(xid) == "Committed"), (answer, not answer["error"]))
    return order.books(), responses


def receipts_pass(caller: Service, callee: Service) -> None:
    order = Order(caller)
    steps = order.add(), call(to(caller), order.add("fee"))
    same(outcome(caller, order, call(gateway.to(callee.url + "/run", repeat), *steps))[0], {})
    same(outcome(caller, order, call(to(callee), *steps))[0], {"ordered": 1, "paid": 1, "fee": 1})


def a_thrown_decline_reaches_the_caller(caller: Service, callee: Service) -> None:
    same(outcome(caller, Order(caller), call(to(callee), FAIL, declines=True)), ({}, [DECLINED]))


def an_unjoined_read_is_refused(caller: Service, callee: Service) -> None:
    for wrap, books in (catch, {}), (outside, {"ordered": 1}):
        order = Order(caller)
        same(outcome(caller, order, call(to(callee, "/public/run"), wrap(order.read())))[0], books)


def a_participants_call_may_only_read(caller: Service, callee: Service) -> None:
    order = Order(caller)
    same(in_participant(caller, call(to(callee), order.read())), None)
    assert in_participant(caller, call(to(callee), catch(order.add())))
    same(order.books(), {})
    same(in_participant(caller, outside(call(to(callee), outside(order.add())))), None)
    same(order.books(), {"paid": 1})


def a_callees_swallowed_conflict_repeats_the_block(caller: Service, callee: Service) -> None:
    order, holder = Order(caller), caller.tc.begin()
    caller.run(order.add(), xid=holder)
    release = caller.meanwhile(lambda _: caller.tc.decide(holder, "rollback") and None)
    caller.run(block(catch(call(to(callee), catch(order.add()))), release, attempts=5))
    same(order.books(), {"paid": 1})


def main(build: str, language: str) -> None:
    tree = export(ROOT / f"build/released/mixed-{language}")
    old_program, new_program = build_service(tree, language), build_service(ROOT, language)
    world = Direct(World(build))
    world.install()

    def start(program: Path, port: int) -> str:
        env = world.service_env() | {"PORT": str(port), "PEERS": f"{gateway.url},{world.peer.url}"}
        Process([program], f"{world.folder}/service-{port}.log", env).start().listening(port)
        return f"http://127.0.0.1:{port}"

    start(new_program, world.service_port)
    new = Service(world, "direct", language)
    old = copy.copy(new)
    old.url = start(old_program, free_port())
    for case in (
        receipts_pass,
        a_thrown_decline_reaches_the_caller,
        an_unjoined_read_is_refused,
        a_participants_call_may_only_read,
        a_callees_swallowed_conflict_repeats_the_block,
    ):
        case(old, new)
        case(new, old)
        print(f"ok {language}: {case.__name__}", flush=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
