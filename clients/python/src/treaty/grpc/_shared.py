"""The metadata's keys and the kinds of calls, for both sides."""

import inspect
from collections.abc import Iterable, Iterator
from contextvars import Context
from typing import Any

from .._context import HEADERS, QUEUE_HEADER

XID_KEYS = tuple(name.lower() for name in HEADERS)
QUEUE_KEY = QUEUE_HEADER.lower()
# By whether the requests and the responses are streams.
KINDS = {
    (False, False): "unary_unary",
    (False, True): "unary_stream",
    (True, False): "stream_unary",
    (True, True): "stream_stream",
}


def iterate_in(context: Context, messages: Iterable[Any]) -> Iterator[Any]:
    """gRPC advances an application's generator in its own threads."""
    source, end = context.run(iter, messages), object()
    try:
        while (message := context.run(next, source, end)) is not end:
            yield message
    finally:
        if inspect.isgenerator(source):
            context.run(source.close)
