#!/usr/bin/env python3
"""Runs a caller and a callee of 0.7.0 beside today's, under capture. The tables are the oracle.

usage: mixed.py BUILD_DIR LANGUAGE

The old service is that release's own, with its own package and TREATY_COMPAT=0.7.
"""

import copy
import os
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
os.environ.pop("LEVEL", None)
from cases import FAIL, Service, block, catch, outside, same  # noqa: E402
from direct_world import Direct  # noqa: E402
from escape_cases import in_participant  # noqa: E402
from mark_cases import DECLINED  # noqa: E402
from receipt_cases import Order, Step, call, repeat  # noqa: E402
from receipt_world import Gateway  # noqa: E402
from released import RELEASES, ROOT, export  # noqa: E402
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


def receipts_pass_in_both_directions(old: Service, new: Service) -> None:
    for caller, callee in (old, new), (new, old):
        order = Order(new)
        steps = order.add(), call(to(caller), order.add("fee"))
        same(outcome(caller, order, call(gateway.to(callee.url + "/run", repeat), *steps))[0], {})
        same(outcome(caller, order, call(to(callee), *steps))[0], {"ordered": 1, "paid": 1, "fee": 1})


def an_old_caller_takes_no_decline_for_a_receipt(old: Service, new: Service) -> None:
    order, declined = Order(new), call(to(new), FAIL, declines=True)
    same(outcome(new, order, declined), ({}, [DECLINED]))
    same(outcome(old, order, catch(declined)), ({}, []))
    same(outcome(old, order, catch(call(to(new), order.add(), declined))), ({}, []))
    same(outcome(new, order, catch(call(to(old), order.add(), catch(declined)))), ({}, []))


def only_a_new_callee_refuses_an_unjoined_read(old: Service, new: Service) -> None:
    for caller, callee, wrap, books in (
        (old, new, catch, {}),
        (old, new, outside, {"ordered": 1}),
        (new, old, catch, {"ordered": 1}),
    ):
        order = Order(new)
        same(outcome(caller, order, call(to(callee, "/public/run"), wrap(order.read())))[0], books)


def a_participant_calls_either_release(old: Service, new: Service) -> None:
    """With 0.7, an old callee refuses the write, but cannot mark that. So only its status fails the call."""
    order = Order(new)
    same(in_participant(new, call(to(old), order.read())), None)
    same(in_participant(new, call(to(old), catch(order.add()))), None)
    assert in_participant(new, call(to(old), order.add()))
    assert in_participant(new, call(to(old), call(to(new), order.add())))
    same(order.books(), {})
    same(in_participant(new, outside(call(to(old), order.add()))), None)
    same(in_participant(old, call(to(new), order.add("fee"))), None)
    same(order.books(), {"paid": 1, "fee": 1})


def a_callees_swallowed_conflict_repeats_the_block(old: Service, new: Service) -> None:
    for caller, callee in (old, new), (new, old):
        order, holder = Order(new), new.tc.begin()
        new.run(order.add(), xid=holder)
        release = new.meanwhile(lambda _, xid=holder: new.tc.decide(xid, "rollback") and None)
        caller.run(block(catch(call(to(callee), catch(order.add()))), release, attempts=5))
        same(order.books(), {"paid": 1})


def a_write_that_an_old_callee_keeps_is_not_redelivered(lax: Service, new: Service) -> None:
    order = Order(new)
    same((in_participant(new, call(to(lax), order.add())), order.books()), (None, {"paid": 1}))


def build_service(tree: Path, language: str) -> Path:
    out = tree / "build/clients" / language
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([tree / "tests/clients" / language / "build", out], check=True)
    return out / ("service-asgi" if language == "python" else "service")


def main(build: str, language: str) -> None:
    tree = ROOT / f"build/released/mixed-{language}"
    tree.mkdir(parents=True, exist_ok=True)
    export(RELEASES["0.7.0"], tree, "LICENSE", "clients", "docs", "samples", "scripts", "tests")
    old_program, new_program = build_service(tree, language), build_service(ROOT, language)
    world = Direct(World(build))
    world.install()

    def start(program: Path, port: int, **more: str) -> str:
        env = world.service_env() | {"PORT": str(port), "PEERS": f"{gateway.url},{world.peer.url}"} | more
        Process([program], f"{world.folder}/service-{port}.log", env).start().listening(port)
        return f"http://127.0.0.1:{port}"

    start(new_program, world.service_port)
    new = Service(world, "direct", language)
    old, lax = copy.copy(new), copy.copy(new)
    old.url, lax.url = (start(old_program, free_port(), TREATY_COMPAT=level) for level in ("0.7", "0.6"))
    for case, peer in (
        (receipts_pass_in_both_directions, old),
        (an_old_caller_takes_no_decline_for_a_receipt, old),
        (only_a_new_callee_refuses_an_unjoined_read, old),
        (a_participant_calls_either_release, old),
        (a_callees_swallowed_conflict_repeats_the_block, old),
        (a_write_that_an_old_callee_keeps_is_not_redelivered, lax),
    ):
        case(peer, new)
        print(f"ok {language}: {case.__name__}", flush=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
