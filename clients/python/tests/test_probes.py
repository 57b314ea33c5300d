"""The cache of compiled probes, and the numbering of marks, without a server."""

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, cast

import pytest

from treaty._direct import probes
from treaty._direct.links import Link, Query
from treaty._direct.sql import classify
from treaty._direct.values import Bound, Doubt, bind_literals
from treaty._io import run


class Server:
    """A link that records its calls. Its values are their own literals."""

    def __init__(self) -> None:
        self.results = {"compile_text": '{"types": []}', "before_text": "clear"}
        self.calls: list[str] = []

    def setting(self, name: str) -> str:
        return "UTF8" if name == "client_encoding" else "on"

    def bind(self, query: Query, values: Any) -> Bound:
        return bind_literals(query.text, values, str.encode)

    async def call(self, function: str, *arguments: str) -> str:
        self.calls.append(function.removesuffix("_text"))
        return self.results[function]

    def use(self, text: str = "TABLE t", values: Any = None) -> str:
        self.calls.clear()
        run(probes.is_clear(cast(Link, self), self, Query(None, text, [values]), values, nullcontext, nullcontext))
        return " ".join(self.calls)


@pytest.fixture(autouse=True)
def advance(monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    steps = [0.0]
    monkeypatch.setattr(probes, "monotonic", lambda: sum(steps))
    return steps.append


def test_a_text_is_compiled_at_its_third_use_and_after_a_minute(advance: Callable[[float], None]) -> None:
    server = Server()
    assert [server.use() for _ in range(4)] == ["", "", "compile before", "before"]
    advance(60)
    assert server.use() == "compile before"


@pytest.mark.parametrize(
    ("results", "calls"),
    [
        ({"compile_text": ""}, ["compile", "", "", "", "compile"]),
        ({"before_text": "outdated"}, ["compile before", "", "", "", "compile before"]),
        ({"before_text": "found"}, ["compile before", "before", "before", "", "before"]),
    ],
)
def test_a_useless_probe_rests(results: dict[str, str], calls: list[str], advance: Callable[[float], None]) -> None:
    server = Server()
    server.results |= results
    seen = [server.use() for _ in range(6)][2:]
    advance(5)
    assert [*seen, server.use()] == calls


def test_the_cache_keeps_the_last_thousand_texts() -> None:
    server = Server()
    for _ in range(3):
        server.use()
    for name, count, calls in ("a", 999, "before"), ("b", 999, "before"), ("c", 1000, ""):
        for n in range(count):
            server.use(f"TABLE {name}{n}")
        assert server.use() == calls


def test_large_values_and_iterators_take_the_four_steps() -> None:
    server, once = Server(), iter("12")
    for values in [f"'{'é' * 5000}'"] * 2, once, ["1", once]:
        assert not any("before" in server.use("SELECT %s, %s", values) for _ in range(4))
    assert list(once) == ["1", "2"]


@pytest.mark.parametrize(
    ("sql", "literals", "expected"),
    [
        ("%s %% %s, %s", ["2147483647", "2147483648", "1e3"], ("$1 % $2, $3", (23, 20, 1700))),
        ("%(a)s, %(b)s, %(a)s", {"a": "'1'::date", "b": None}, ("$1::date, NULL, $2::date", (0, 0))),
        ("%s", ["ARRAY[true,NULL]"], ("ARRAY[$1,NULL]", (16,))),
        ("%s::text", [" -1"], (" -1::text", ())),
        ("ORDER BY %s, (%s) LIMIT %s", ["1", "2", "3"], ("ORDER BY 1, (2) LIMIT $1", (23,))),
    ],
)
def test_literals_become_typed_parameters(sql: str, literals: Any, expected: object) -> None:
    assert bind_literals(sql, literals, str.encode)[:2] == expected


@pytest.mark.parametrize(
    ("sql", "literal"),
    [
        *((sql, "1") for sql in ("'%s days'", "t_%s", "%s.5", "-- %s", "$$ %s $$", "$1, %s", "%d, %s")),
        *(("%s", literal) for literal in ("now()", "E'\\n'", "1-1")),
        ("%s::interval day", "'1'"),
    ],
)
def test_a_mark_that_no_parameter_can_replace_is_a_doubt(sql: str, literal: str) -> None:
    with pytest.raises(Doubt):
        bind_literals(sql, [literal], str.encode)


def test_a_named_mark_is_no_call() -> None:
    assert not classify("SELECT a FROM t WHERE id = %(id_1)s::INTEGER").may_write
    assert classify("SELECT f(%(id)s)").may_write and classify("SELECT f%(tuple)s").may_write
