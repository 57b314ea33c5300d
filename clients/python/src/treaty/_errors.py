"""The exceptions of the package."""


class Error(Exception):
    """The base class.

    `code` and `status` are those of the coordinator's problem document, if it
    sent one. `idempotency_key` lets the caller repeat a saga start or a publish.
    """

    def __init__(self, message: str, *, xid: str | None = None, code: str | None = None,
                 status: int | None = None, idempotency_key: str | None = None) -> None:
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
