"""The exceptions of the package, and tests on any exception."""

import re
from collections.abc import Iterator

# Bad data, a violated constraint, a lock conflict, a bad statement, or a trigger's exception. MySQL has numbers.
_REJECTED_STATES = ("0A", "22", "23", "40", "42", "44", "45", "P0")
_REJECTED_ERRNOS = (
    1048,
    1054,
    1062,
    1064,
    1146,
    1205,
    1213,
    1264,
    1364,
    1366,
    1406,
    1451,
    1452,
    1644,
    1690,
    3819,
    4025,
)


class Error(Exception):
    """The base class.

    `code` and `status` are those of the coordinator's problem document, if it
    sent one. `idempotency_key` lets the caller repeat a saga start or a publish.
    """

    _transaction_status = ""  # of the problem document

    def __init__(
        self,
        message: str,
        *,
        xid: str | None = None,
        code: str | None = None,
        status: int | None = None,
        idempotency_key: str | None = None,
    ) -> None:
        super().__init__(message)
        self.xid = xid
        self.code = code
        self.status = status
        self.idempotency_key = idempotency_key


class RolledBack(Error):
    """The transaction was rolled back, usually by its timeout. Begin a new one."""


class Unknown(Error):
    """The request may have been applied. Repeat the request, not the business operation."""


class Unavailable(Error):
    """No coordinator could be reached, so this request had no effect."""


class Conflict(Error):
    """Another transaction holds a global lock. Roll back and run the transaction again."""


class Rejected(Error):
    """The coordinator rejected the request; `code` says why."""


class Refused(Error):
    """A participant's permanent refusal, which is 409 over HTTP.

    A handler raises it, and tcc() raises it in the caller. `code` names the
    error for a saga's Catch and Retry.
    """


class InvalidXid(Error, ValueError):
    """A text is not an xid, or a request's headers have different xids."""


class Diagnosis(Error):
    """A fault that the package has found. Its text has none of the user's data, so operators may see it."""


def refusal_name(refusal: Refused) -> str:
    """The refusal's code as text, because the coordinator ignores any other type."""
    code: object = refusal.code
    return (code if code is None or isinstance(code, str) else str(code)) or "Refused"


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__


def _sqlstate(error: BaseException) -> object:
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)


def sqlstate(error: BaseException) -> object:
    """Of the error or its nearest cause that has one."""
    return next(filter(None, map(_sqlstate, _causes(error))), None)


def _has_hint(error: BaseException, state: str, hint: str) -> bool:
    return any(
        _sqlstate(cause) == state
        and hint in (getattr(cause, "hint", None), getattr(getattr(cause, "diag", None), "message_hint", None))
        for cause in _causes(error)
    )


def can_repeat(error: BaseException) -> bool:
    """True if capture says that the conflict may be over after a rollback."""
    return _has_hint(error, "40001", "Repeating the local transaction can succeed.")


def is_nowait_error(error: BaseException) -> bool:
    """True for capture's 55P03 for NOWAIT. That of a lock_timeout is no conflict."""
    return _has_hint(error, "55P03", "NOWAIT does not wait for the holder.")


def is_conflict(error: BaseException) -> bool:
    """True if the error or its cause is a lock conflict, of Treaty or of a database."""
    return is_nowait_error(error) or any(
        isinstance(cause, Conflict)
        or isinstance(cause, ExceptionGroup)
        and all(map(is_conflict, cause.exceptions))
        or _sqlstate(cause) in ("40001", "40P01")
        or type(cause).__name__ == "OperationalError"
        and cause.args[:1] in ((1205,), (1213,))
        for cause in _causes(error)
    )


def is_refusal(error: BaseException) -> bool:
    """True for the database error of a refused write or a failed registration. 29999 is the proxy's on MySQL."""
    return any(
        _sqlstate(cause) in ("0A000", "25000", "58000") or cause.args[:1] == (29999,) for cause in _causes(error)
    )


def is_server_error(error: BaseException) -> bool:
    """True if the database has rejected the statement. A broken connection leaves its outcome unknown."""
    state = str(sqlstate(error))
    return (state.startswith(_REJECTED_STATES) and state != "40003") or any(
        cause.args and cause.args[0] in _REJECTED_ERRNOS for cause in _causes(error)
    )


def row_token(text: object) -> str | None:
    """The text, if it is a row's name for the coordinator's queue."""
    return text if isinstance(text, str) and "@" in text and re.fullmatch(r"[!-~]{1,300}", text) else None


def conflict_row(error: BaseException) -> str | None:
    """The row that capture or the proxy names in the error or its cause."""
    for cause in _causes(error):
        name = None
        if isinstance(cause, ExceptionGroup):
            name = next(filter(None, map(conflict_row, cause.exceptions)), None)
        elif _sqlstate(cause) == "40001" or is_nowait_error(cause):
            name = getattr(getattr(cause, "diag", cause), "constraint_name", None)
        if cause.args[:1] in ((1205,), (1213,)) and (found := re.search(r" \[row (\S+)\]$", str(cause.args[-1]))):
            name = found[1]
        if row := row_token(name):
            return row
    return None


def is_in_failed_transaction(error: BaseException) -> bool:
    """True if PostgreSQL or Django refused a statement because an earlier one had failed."""
    return any(
        _sqlstate(cause) == "25P02" or type(cause).__name__ == "TransactionManagementError" for cause in _causes(error)
    )


def may_come_from_open_transaction(error: BaseException) -> bool:
    """True for the errors of a connection, or of SQLAlchemy's session, that an earlier block has left unfinished."""
    return (
        is_in_failed_transaction(error)
        or is_refusal(error)
        or type(error).__name__ in ("InvalidRequestError", "PendingRollbackError")
    )


def has_errno(error: BaseException, number: int) -> bool:
    """True if the error or its cause is MySQL's error of that number."""
    return any(cause.args[:1] == (number,) for cause in _causes(error))


def is_mysql_duplicate(error: BaseException) -> bool:
    return has_errno(error, 1062)


def failure_key(error: BaseException) -> object:
    """The key under which a scope has noted the error or its cause, or None."""
    return next(filter(None, (vars(cause).get("treaty_failure") for cause in _causes(error))), None)


def rollback_hung(error: BaseException) -> bool:
    """True if changes of the error's block remain: its rollback is hung, or retry() gave up waiting for it."""
    return any("treaty_hung" in vars(cause) for cause in _causes(error))
