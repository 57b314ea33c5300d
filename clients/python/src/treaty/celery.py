"""Celery tasks that are part of their sender's global transaction."""

from typing import Any

import celery

from ._calls.execution import open_key
from ._context import Binding, checked, current_binding, current_xid, use
from ._errors import Error
from ._io import BlockingIO, run

__all__ = ["JoinedTask"]


class JoinedTask(celery.Task):  # type: ignore[type-arg]
    """The `base` of a task that runs in the transaction that sent it.

    The sender's block commits only if the task has succeeded, so it needs a result backend.
    """

    def apply_async(self, *args: Any, **options: Any) -> Any:
        """Sends the task with the caller's xid. Raises Error outside a global transaction."""
        binding = current_binding()
        if not binding.xid:
            raise Error(f"the task {self.name} joins a global transaction: send it in a block")
        options["headers"] = {**(options.get("headers") or {}), "treaty_xid": binding.xid}
        with binding.in_flight(f"the task {self.name}"):
            run(open_key(binding, BlockingIO()))
            result = super().apply_async(*args, **options)
            binding.watch(
                result.id,
                lambda: not result.successful(),
                f"the task {self.name} has not succeeded; wait for it with get()",
            )
        return result

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        if self.request.called_directly:
            return super().__call__(*args, **kwargs)
        xid = (self.request.headers or {}).get("treaty_xid") or current_xid()
        if not xid:
            raise Error(
                f"the task {self.name} arrived without an xid: send it in a block, with delay() or apply_async()"
            )
        binding = Binding(checked(xid))
        with use(binding):
            result = self.run(*args, **kwargs)
        if why := binding.unfinished():
            raise Error(f"the task {self.name} of {xid} failed, because {why}", xid=xid)
        return result
