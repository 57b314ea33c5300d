"""Refuses work that would not share the fate of the transaction around it. Lower levels warn once."""

from ._context import Binding, Execution, current_binding, log
from ._coordinator import NEWEST_LEVEL, Compat, in_test_mode, process_compat
from ._errors import Diagnosis

PARTICIPANT_REMEDY = (
    "a participant runs again after a failure, and its barrier cannot undo another service's write;"
    " make the participant's call in treaty.outside(), with an idempotency key"
)

_warned: set[str] = set()


def warn_once(kind: str, message: str) -> None:
    if kind not in _warned:
        _warned.add(kind)
        log.warning("%s", message)


def _refuse(refuses: bool, kind: str, subject: str, why: str, xid: str | None = None) -> None:
    if refuses:
        raise Diagnosis(f"{subject} is refused, because {why}", xid=xid)
    warn_once(kind, f"with {NEWEST_LEVEL}, {subject} is refused, because {why}")


def check_unjoined_read(execution: Execution) -> None:
    if execution.may_still_join:
        execution.has_read = True
        return
    why = (
        f"{execution.resource} does not join its caller's global transaction, so it may read a value that is then"
        " rolled back; let that route join, or use treaty.outside() if such a value does no harm"
    )
    if refuses := process_compat().refuses_unjoined_reads:
        execution.refusal = why
    _refuse(refuses, "unjoined read", "a read", why)


def check_unjoined(binding: Binding, subject: str) -> None:
    if (execution := binding.execution) and not binding.xid:
        execution.has_escaped = True
        if execution.is_read_only:
            execution.refusal = f"a participant has called {execution.resource}: {PARTICIPANT_REMEDY}"
            raise Diagnosis(f"{subject} is refused, because {execution.refusal}")
        _refuse(
            process_compat().refuses_unjoined_writes,
            "unjoined",
            subject,
            f"{execution.resource} does not join its caller's global transaction, so a rollback would not undo it;"
            " let that route join, or use treaty.outside()",
        )


def check_beside_barrier(binding: Binding, subject: str) -> None:
    if binding.barrier:
        _refuse(
            process_compat().refuses_writes_beside_barrier,
            "beside barrier",
            subject,
            f"it would commit apart from the barrier's transaction for {binding.barrier.gid};"
            " write on the barrier's connection, or use treaty.outside() with another one (in Django, another alias)",
        )


def check_independent_call(subject: str, client_compat: Compat) -> None:
    """For a request that takes effect whatever the outcome of the caller's transaction."""
    binding = current_binding()
    if binding.barrier:
        around, compat = f"the barrier's transaction for {binding.barrier.gid}", process_compat()
        remedy = "make the call in treaty.outside(), with an idempotency key from the call's xid and branch"
    elif binding.xid:
        around, compat = binding.xid, max(binding.compat, client_compat)
        remedy = (
            "use treaty.send() or an after-commit callback, treaty.after_commit()"
            if binding.outcome
            else "use treaty.send() to a consumer that makes the call in treaty.outside()"
        ) + ", or treaty.outside() here if that is intended"
    else:
        return check_unjoined(binding, subject)
    why = f"it would take effect even if {around} rolls back, and again in each retry; {remedy}"
    _refuse(compat.refuses_independent_calls, "independent", subject, why, binding.xid)


def check_unbound_call(binding: Binding, subject: str) -> None:
    if binding.unbound and not in_test_mode():
        _refuse(
            process_compat().refuses_unbound_calls,
            "unbound",
            subject,
            "its code is neither in a global transaction nor deliberately outside, and may have lost its context;"
            " pass that on with treaty.bind(), or use treaty.outside() (for a whole process, TREATY_OUTSIDE=yes)",
        )
