"""A barrier on a hooked pool: its work's conflicts repeat the call, and its own statements are not probed."""

from cases import Service, direct_case, insert, needs, same, slow, unique
from lock_cases import new_item
from outsider_cases import EMPTY, hold
from queue_cases import service_with
from round_trip_cases import Tap

HOOKED = "postgresql-hooked"


@needs("hooked_barriers")
@direct_case
def a_conflict_behind_a_barrier_is_never_a_refusal(s: Service) -> None:
    hook = next(iter(s.info["hooks"]))
    item = new_item(s, hook)
    impatient, read = "SET LOCAL treaty.lock_wait = '20ms'", f"SELECT n FROM items WHERE id = '{item}'"
    holder = hold(s, hook, EMPTY.format(item))
    for data in (
        {"work": [impatient], "sql": {"try": read}},
        {"work": [impatient, read]},
        {"work": [impatient, read], "refuse": ["try"]},
        {"work": [impatient, "SAVEPOINT s", read, "ROLLBACK TO s"], "refuse": ["try"]},
    ):
        gid = unique()
        status, body = s.call(HOOKED, gid, "try", note=gid, **data)
        same((data, status, body.get("conflict"), s.effects(gid)), (data, 500, True, []))
    s.tc.decide(holder, "commit")


@needs("hooked_barriers")
@direct_case
def an_error_behind_a_barrier_keeps_the_savepoints(s: Service) -> None:
    for name in "s", '"é"':
        gid = unique()  # it is no xid
        work = [insert(gid), f"SAVEPOINT {name}", insert(gid), f"ROLLBACK TO {name}", insert(gid + "+")]
        same(s.call(HOOKED, gid + "'", "action", note=gid, work=work)[0], 200)
        same((s.items(next(iter(s.info["hooks"])), gid), s.effects(gid)), ({gid, gid + "+"}, ["action"]))


@slow
@needs("hooked_barriers")
@direct_case
def a_barriers_own_statements_and_a_write_by_key_are_not_probed(s: Service) -> None:
    """The handler's insert of its effect is guarded, and needs the only call of enter_outside()."""
    item, tap = new_item(s, next(iter(s.info["hooks"]))), Tap(s.world.url("shop"))

    def requests_of(service: Service, **data: object) -> list[bytes]:
        tap.requests.clear()
        same(service.call(HOOKED, unique(), "try", note=item, result={}, **data)[0], 200)
        return list(tap.requests)

    with service_with(s, "tapped", {"POSTGRESQL_PROXY_URL": tap.url}) as tapped:
        by_key = {"try": f"UPDATE items SET n = n + 1 WHERE id = '{item}'"}
        without = min((requests_of(tapped) for _ in range(12)), key=len)
        with_write = min((requests_of(tapped, sql=by_key) for _ in range(12)), key=len)
    same(len(with_write), len(without) + 1)
    same([sum(word in request for request in with_write) for word in (b"enter_outside", b"EXPLAIN")], [1, 0])
    same(s.world.admin(f"SELECT n FROM items WHERE id = '{item}'"), [("112",)])
