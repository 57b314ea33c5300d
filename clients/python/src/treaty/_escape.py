"""Refuses work that would not share the fate of the transaction around it. Levels below 0.7 warn once."""

from ._context import Binding, current_binding, log
from ._coordinator import Compat, process_compat
from ._errors import Diagnosis

_warned: set[str] = set()


def _refuse(refuses: bool, kind: str, subject: str, why: str, xid: str | None = None) -> None:
    if refuses:
        raise Diagnosis(f"{subject} is refused, because {why}", xid=xid)
    if kind not in _warned:
        _warned.add(kind)
        log.warning("with TREATY_COMPAT=0.7, %s is refused, because %s", subject, why)


def check_unjoined(binding: Binding, subject: str) -> None:
    if (execution := binding.execution) and not binding.xid:
        execution.has_escaped = True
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
    if binding.unbound:
        _refuse(
            process_compat().refuses_unbound_calls,
            "unbound",
            subject,
            "its code is neither in a global transaction nor deliberately outside, and may have lost its context;"
            " pass that on with treaty.bind(), or use treaty.outside() (for a whole process, TREATY_OUTSIDE=yes)",
        )
