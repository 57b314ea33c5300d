"""The probes that take the place of EXPLAIN: compiled ones with their cache, and those of literals. clients/README.md has the rules."""

import json
import re
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import lru_cache
from time import monotonic
from typing import Any

from .links import Link, Query
from .values import LITERAL, SIZE_MAX, Bound, array_text, is_plain

ENTRIES_MAX = 1000
USES_MIN = 3
FINDS_MAX = 3
REUSE_TIME, REST_TIME = 60.0, 5.0
_GATE_NOTICE = "01T01"
_UTF8 = re.compile("'?utf[-_]?8'?", re.IGNORECASE)  # PgBouncer reports the client's own spelling


@dataclass(slots=True)
class _Entry:
    """Threads share it without a lock. The server checks each probe, so a race costs only a round trip."""

    uses: int = 0
    finds: int = 0  # in a row
    probe: tuple[str, dict[str, Any]] | None = None  # the result of compile_text(), also parsed
    expires_at: float = 0.0
    rests_until: float = 0.0
    shut: int = 0  # gates in a row
    gate_rests_until: float = 0.0


@lru_cache(ENTRIES_MAX)
def _entry(target: Hashable, text: str, declared: tuple[int, ...]) -> _Entry:
    return _Entry()


def _bind(link: Link, query: Query, values: Any) -> Bound | None:
    encoding = link.setting("client_encoding") or ""
    if not _UTF8.fullmatch(encoding) or link.setting("standard_conforming_strings") != "on":
        return None
    try:
        if not is_plain(list(values.values()) if isinstance(values, Mapping) else values):
            return None
        bound = link.bind(query, values)
        return None if b"\0" in bound.text.encode() else bound
    except Exception:  # a Doubt, or an error that the driver will raise again
        return None


def _texts_of(bound: Bound, types: Sequence[int]) -> str | None:
    try:
        texts = array_text(bound.texts(types))
        return None if b"\0" in texts.encode() else texts
    except Exception:  # likewise
        return None


async def before_statement(link: Link, query: Query, values: Any) -> bool:
    """EXPLAIN and before_read(). A text with literals is explained inside capture, so no statistics keep them."""
    try:
        text = link.inline(query, values)
    except Exception:  # the driver will raise it again
        text = None
    is_due = None
    if text is not None:
        if LITERAL.search(text) and "\0" not in text:
            is_due = await link.call("before_statement", text, "{}", "text")
    elif (bound := _bind(link, query, values)) and LITERAL.search(bound.text):
        types = bound.declared
        if values and not types:  # the driver renders each value as the type that the server infers
            types = json.loads(await link.call("parameter_types", bound.text, "{}", "oid") or "[]")
        if texts := _texts_of(bound, types):
            is_due = await link.call("before_statement", bound.text, texts, "text", types)
    return await link.before_read(query, values) if is_due is None else is_due == "true"


_Surround = Callable[[], AbstractAsyncContextManager[None]]


async def _pass_gate(
    link: Link,
    query: Query,
    probe: tuple[str, dict[str, Any]],
    gate: tuple[str, Any],
    texts: str,
    awaiting_causes: _Surround,
    withholding: _Surround,
) -> str | None:
    """Runs the gated text, and returns the verdict of after_gate(), or its equivalent for a read."""
    assert query.gated
    verdict: str | None = "clear"
    with link.notices() as notices:
        async with awaiting_causes():
            result = await query.gated.send(*gate)
            await link.flush()
    has_rows = query.cursor.rowcount > 0
    if probe[1]["plain"] or probe[1].get("read_gate"):
        if not has_rows:
            async with withholding():
                verdict = "shut" if await link.test("treaty_at.was_shut()") else "clear"
    elif not (has_rows and probe[1]["by_key"] and notices is not None and _GATE_NOTICE not in notices):
        async with withholding():
            verdict = await link.call("after_gate", probe[0], texts, "text")
    query.gated.result = None if verdict == "shut" else (result,)
    query.gated.is_plain = verdict != "shut" and probe[1]["plain"]
    return verdict


async def is_clear(
    link: Link,
    target: Hashable,
    query: Query,
    values: Any,
    awaiting_causes: _Surround,
    withholding: _Surround,
) -> bool:
    """True if a compiled probe has taken the place of EXPLAIN and before_read().

    It may run the statement with its gate, or as a pipelined read. That error waits in `awaiting_causes`,
    and a check of the result runs in `withholding`.
    """
    bound = _bind(link, query, values)
    if not bound or len(bound.text.encode()) > SIZE_MAX:
        return False

    entry, now = _entry(target, bound.text, bound.declared), monotonic()
    entry.uses += 1
    if entry.uses < USES_MIN or now < entry.rests_until:
        return False
    probe = entry.probe
    if not probe or now >= entry.expires_at:
        entry.rests_until = now + REST_TIME  # meanwhile, no other connection compiles it
        compiled = await link.call("compile_text", bound.text, array_text(map(str, bound.declared)), "oid")
        if not compiled:
            return False
        probe = entry.probe = compiled, json.loads(compiled)
        entry.expires_at, entry.rests_until = now + REUSE_TIME, 0

    texts = _texts_of(bound, probe[1]["types"])
    if not texts or len(texts.encode()) > SIZE_MAX:
        return False
    gate = query.gated and now >= entry.gate_rests_until and (probe[1].get("gate") or probe[1].get("read_gate"))
    if gate and (gate := bound.with_gate(gate, probe[1]["types"])):
        verdict = await _pass_gate(link, query, probe, gate, texts, awaiting_causes, withholding)
        entry.shut = entry.shut + 1 if verdict == "shut" else 0
        if verdict == "stale":
            entry.probe, entry.rests_until = None, now + REST_TIME
        if verdict != "shut":
            entry.finds = 0
            return True
        if entry.shut >= FINDS_MAX:  # a shut gate only costs time
            entry.shut, entry.gate_rests_until = 0, now + REST_TIME
    if query.pipelined and probe[1]["plain"]:
        async with awaiting_causes():
            verdict = await query.pipelined.send(probe[0], texts)
        query.pipelined.is_clear = verdict == "clear"
    else:
        verdict = await link.call("before_text", probe[0], texts, "text")
    entry.finds = entry.finds + 1 if verdict == "found" else 0
    if verdict == "outdated":
        entry.probe = None
    if verdict == "outdated" or entry.finds >= FINDS_MAX:
        entry.finds, entry.rests_until = 0, now + REST_TIME
    return verdict == "clear"
