"""Refuses work that would not share the fate of the transaction around it."""

from ._context import Binding, Execution, current_binding
from ._coordinator import in_test_mode
from ._errors import Diagnosis

PARTICIPANT_REMEDY = (
    "a participant runs again after a failure, and its barrier cannot undo another service's write;"
    " make the participant's call in treaty.outside(), with an idempotency key"
)


def _refusal(subject: str, why: str, xid: str | None = None) -> Diagnosis:
    return Diagnosis(f"{subject} is refused, because {why}", xid=xid)


def check_unjoined_read(execution: Execution) -> None:
    if execution.may_still_join:
        execution.has_read = True
        return
    execution.refusal = (
        f"{execution.resource} does not join its caller's global transaction, so it may read a value that is then"
        " rolled back; let that route join, or use treaty.outside() if such a value does no harm"
    )
    raise _refusal("a read", execution.refusal)


def check_unjoined(binding: Binding, subject: str) -> None:
    if (execution := binding.execution) and not binding.xid:
        execution.refusal = (
            f"a participant has called {execution.resource}: {PARTICIPANT_REMEDY}"
            if execution.is_read_only
            else f"{execution.resource} does not join its caller's global transaction, so a rollback would not undo"
            " its work; let that route join, or use treaty.outside()"
        )
        raise _refusal(subject, execution.refusal)


def check_beside_barrier(binding: Binding, subject: str) -> None:
    if binding.barrier:
        raise _refusal(
            subject,
            f"it would commit apart from the barrier's transaction for {binding.barrier.gid};"
            " write on the barrier's connection, or use treaty.outside() with another one (in Django, another alias)",
        )


def check_independent_call(subject: str, on_commit: str | None = None) -> None:
    """For a request that takes effect whatever the outcome of the caller's transaction."""
    binding = current_binding()
    if binding.barrier:
        around = f"the barrier's transaction for {binding.barrier.gid}"
        remedy = "make the call in treaty.outside(), with an idempotency key from the call's xid and branch"
    elif binding.xid:
        around = binding.xid
        remedy = (
            "use treaty.send() or an after-commit callback, treaty.after_commit()"
            if binding.outcome
            else "use treaty.send() to a consumer that makes the call in treaty.outside()"
        ) + ", or treaty.outside() here if that is intended"
        if on_commit:
            remedy = f"call treaty.{on_commit}, or else {remedy}"
    else:
        return check_unjoined(binding, subject)
    why = f"it would take effect even if {around} rolls back, and again in each retry; {remedy}"
    raise _refusal(subject, why, binding.xid)


def check_unlisted_call(binding: Binding, subject: str) -> None:
    """For a call that may write. It also fails the scope, because a fallback would hide the refusal."""
    if binding.xid:
        error = _refusal(
            subject,
            f"it would carry no xid, and take effect even if {binding.xid} rolls back; add its origin to the"
            " client's origins, or make the call in treaty.outside() if that is intended",
            binding.xid,
        )
        binding.lose(str(error))
        raise error


def check_unbound_call(binding: Binding, subject: str) -> None:
    if binding.unbound and not in_test_mode():
        raise _refusal(
            subject,
            "its code is neither in a global transaction nor deliberately outside, and may have lost its context;"
            " pass that on with treaty.bind(), or use treaty.outside() (for a whole process, TREATY_OUTSIDE=yes)",
        )
