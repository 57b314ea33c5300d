"""Client for Treaty, a distributed-transaction coordinator.

The functions of this module use a default client, which takes its settings from
the environment or from configure(). `treaty.aio` is the same client for asyncio.
"""

import sys as _sys
from typing import Unpack

from ._barrier import AsyncBarrier, Barrier, DBAPIBarrier
from ._calls.execution import withhold_receipt
from ._client import AsyncClient, Client, Delivery, Message, Saga, Transaction
from ._context import after_commit, after_rollback, bind, current_xid, outside, xid_headers
from ._coordinator import Coordinator, Settings
from ._errors import (
    Conflict,
    Error,
    InvalidXid,
    Refused,
    Rejected,
    RolledBack,
    Unavailable,
    Unknown,
    is_conflict,
    rollback_hung,
)
from ._once import Once
from ._participant import Call, CheckBack, Participant, Provider, Response
from ._saga import AsyncSagaRun, SagaFunction, SagaRun, Step, saga

__all__ = [
    "AsyncBarrier",
    "AsyncClient",
    "AsyncSagaRun",
    "Barrier",
    "Call",
    "CheckBack",
    "Client",
    "Conflict",
    "DBAPIBarrier",
    "Delivery",
    "Error",
    "InvalidXid",
    "Message",
    "Once",
    "Participant",
    "Provider",
    "Refused",
    "Rejected",
    "Response",
    "RolledBack",
    "Saga",
    "SagaFunction",
    "SagaRun",
    "Settings",
    "Step",
    "Transaction",
    "Unavailable",
    "Unknown",
    "after_commit",
    "after_rollback",
    "aio",
    "begin",
    "bind",
    "cancel_message",
    "commit",
    "complete_step",
    "complete_step_on_commit",
    "configure",
    "current_xid",
    "is_conflict",
    "message",
    "outside",
    "publish",
    "refuse_step",
    "refuse_step_on_commit",
    "retry",
    "rollback",
    "rollback_hung",
    "saga",
    "saga_state",
    "send",
    "start_saga",
    "start_saga_on_commit",
    "status",
    "tcc",
    "transaction",
    "withhold_receipt",
    "xid_headers",
]

_default = Client()
aio = AsyncClient()
"""The default AsyncClient, which has this module's functions for asyncio."""
Coordinator.default = aio._coordinator
# Makes `import treaty.aio` work, while `aio` stays an AsyncClient.
_sys.modules[__name__ + ".aio"] = aio  # type: ignore[assignment]

transaction = _default.transaction
retry = _default.retry
begin = _default.begin
commit = _default.commit
rollback = _default.rollback
status = _default.status
tcc = _default.tcc
start_saga = _default.start_saga
start_saga_on_commit = _default.start_saga_on_commit
saga_state = _default.saga_state
complete_step = _default.complete_step
complete_step_on_commit = _default.complete_step_on_commit
refuse_step = _default.refuse_step
refuse_step_on_commit = _default.refuse_step_on_commit
cancel_message = _default.cancel_message
publish = _default.publish
send = _default.send
message = _default.message


def configure(**settings: Unpack[Settings]) -> None:
    """Replaces the settings of the default client. Call it at startup.

    The keywords are those of treaty.Settings, such as `coordinator_url` and `token_file`.
    """
    Coordinator.default = aio._coordinator = _default._core._coordinator = Coordinator(settings)
