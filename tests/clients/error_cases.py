"""The errors with which a block ends after a statement has failed, or in the test mode. clients/README.md has the rules."""

from cases import FAIL, Service, also_direct, block, catch, insert, outside, problem, runs_in, same, sql, unique
from queue_cases import service_with
from receipt_cases import Order, Step
from world import Relay


def on_postgresql(s: Service) -> str:
    return next(name for name, db in s.info["hooks"].items() if db == "postgresql")


def failing_with(s: Service, hook: str, state: str) -> Step:
    """A statement on PostgreSQL that fails at once with that SQLSTATE."""
    s.need_proxy(hook)
    s.world.sql["postgresql"](
        "CREATE OR REPLACE FUNCTION fail_with(state text) RETURNS int STABLE LANGUAGE plpgsql"
        " AS $$BEGIN RAISE 'as from Treaty' USING ERRCODE = state; END$$"
    )
    step: Step = sql(hook, "commit", f"SELECT fail_with('{state}')")
    return step


@also_direct
def a_conflict_that_outlasts_the_attempts_leaves_the_block_as_a_conflict(s: Service) -> None:
    step = failing_with(s, on_postgresql(s), "40001")
    for options in {}, {"attempts": 2}:
        name = unique()
        *_, xid = s.run(block(step, name=name, **options), error="conflict")
        same((s.error["code"], s.error["xid"]), ("lock_conflict", xid))
        same([s.tc.outcome(each) for each in s.tc.named(name)], ["Rollbacked"] * options.get("attempts", 1))


@also_direct
def a_busy_row_leaves_the_block_as_a_conflict(s: Service, hook: str) -> None:
    order, holder = Order(s, hook), s.tc.begin()
    s.run(order.add(), xid=holder)
    s.run(block(order.add(local="commit"), attempts=2, timeout_ms=500), error="conflict")
    same((s.tc.decide(holder, "commit"), order.books()), ("Committed", {"paid": 1}))


@also_direct
def a_write_after_the_timeout_leaves_the_block_as_rolled_back(s: Service, hook: str) -> None:
    order = Order(s, hook)
    for local in "auto", "commit":
        xid, _ = s.run(block(s.meanwhile(s.tc.outcome), order.add(local=local), timeout_ms=100), error="rolled_back")
        same((s.error["xid"], s.tc.status(xid)), (xid, "TimeoutRollbacked"))
    same(order.books(), {})


@also_direct
def a_refused_statement_means_rolled_back_only_after_a_confirmed_rollback(s: Service, hook: str) -> None:
    s.need_proxy(hook)
    # On MySQL, each of the proxy's refusals has the number of a write after a rollback.
    is_mysql = s.info["hooks"][hook] == "mysql"
    refused = sql(hook, "commit", "TRUNCATE no_such_table") if is_mysql else failing_with(s, hook, "25000")
    (xid,) = s.run(block(refused), error="database")
    same((s.error["code"], s.tc.outcome(xid)), ("29999" if is_mysql else "25000", "Rollbacked"))
    s.run(block(s.meanwhile(lambda xid: s.tc.decide(xid, "rollback")), refused), error="rolled_back")

    def roll_back_unseen(xid: str) -> None:
        s.tc.decide(xid, "rollback")
        relay.faults |= {route: [problem(403, "forbidden")] for route in (xid, xid.replace(":", "%3A"))}

    relay = Relay(s.tc)
    s.run(block(s.meanwhile(roll_back_unseen), refused), error="database", coordinator_url=[relay.url])


@runs_in("proxy")
def a_call_after_a_crash_of_the_coordinator_leaves_the_block_as_rolled_back(s: Service) -> None:
    tc, token = s.world.mortal
    crash, note = s.meanwhile(lambda _: tc.kill() or tc.start().ready()), unique()
    send = {"do": "send", "delivery": s.delivery(note)}
    for step in send, s.tcc(note), block(send):
        xid, *_ = s.run(block(crash, step), error="rolled_back", coordinator_url=[tc.url], token=token)
        same(s.error["xid"], xid)
    s.run(block(crash, catch(send), FAIL), error="application", coordinator_url=[tc.url], token=token)
    same(s.effects(note), [])


@also_direct
def a_write_after_a_crash_of_the_coordinator_leaves_the_block_as_rolled_back(s: Service, hook: str) -> None:
    order, crash = Order(s, hook), s.meanwhile(lambda _: s.tc.kill() or s.tc.start().ready())
    for local in "auto", "commit":
        xid, *_ = s.run(block(crash, order.add(local=local)), error="rolled_back")
        same(s.error["xid"], xid)
    same(order.books(), {})
    s.tc.outcome(s.run(block(order.add(local="commit")))[0])  # the proxy or agent is back for the next case
    same(order.books(), {"paid": 1})


@runs_in("proxy")
def a_block_wraps_no_other_error(s: Service) -> None:
    hook, item = on_postgresql(s), unique()
    conflict = failing_with(s, hook, "40001")
    s.run(outside(conflict), error="database")
    s.run(block(catch(conflict), FAIL), error="application")
    s.run(block(sql(hook, "commit", insert(item), insert(item))), error="database")
    # "Run it again" would be wrong here.
    s.run(block(s.meanwhile(lambda xid: s.tc.decide(xid, "commit")), conflict), error="database")


@runs_in("proxy")
def the_test_mode_fails_a_block_that_leaves_a_write_open(s: Service) -> None:
    def leave_open(statement: str) -> Step:
        return {"do": "leave_open", "statements": [statement]}

    hook, item = on_postgresql(s), unique()
    # The hooks of this process lead past the proxy. Its open transactions end with it.
    with service_with(
        s, "test-mode", {"TEST_MODE": "1", "POSTGRESQL_PROXY_URL": s.world.urls["postgresql"]}
    ) as service:
        service.run(block(sql(hook, "commit", insert(item)), leave_open("SELECT 1")))
        service.run(block(outside(leave_open(insert(unique())))))
        service.run(block(leave_open(insert(item + "open"))), error="rolled_back")
        assert "still open" in service.error["text"], service.error
    same(s.items(hook, item), {item})
