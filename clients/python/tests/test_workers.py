"""A pool's worker runs the tasks of any block, so it must not keep the context of the code that started it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import treaty

THREADS = """
import asyncio, contextvars, treaty
from concurrent.futures import ThreadPoolExecutor

own = contextvars.ContextVar("own", default="unset")
own.set("set")
pool = ThreadPoolExecutor(1)
for xid in "tc:1:1", "tc:1:2":
    with treaty.bind(xid):
        print(pool.submit(treaty.current_xid).result(), pool.submit(treaty.bind(treaty.current_xid)).result())
        print(asyncio.run(asyncio.to_thread(treaty.current_xid)), treaty.current_xid())
print(pool.submit(own.get).result())
"""
PROCESSES = """
import multiprocessing, sys, treaty

def bound(xid):
    with treaty.bind(xid):
        return treaty.current_xid()

if __name__ == "__main__":
    processes = multiprocessing.get_context(sys.argv[1])
    with treaty.bind("tc:1:1"), processes.Pool(1) as pool:
        print(pool.apply(treaty.current_xid), pool.apply(bound, ["tc:1:2"]), flush=True)
    with processes.Pool(1) as pool:
        print(pool.apply(treaty.current_xid))
"""


def words_of(*arguments: str | Path, **variables: str) -> list[str]:
    env = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
    env |= variables | {"PYTHONPATH": str(Path(treaty.__file__).parents[1])}
    return subprocess.check_output([sys.executable, *arguments], env=env, text=True, timeout=120).split()


@pytest.mark.parametrize(("inherits", "own"), [(0, "unset"), (1, "set")])
def test_a_thread_has_no_transaction_unless_it_is_bound(inherits: int, own: str) -> None:
    words = words_of("-X", f"thread_inherit_context={inherits}", "-c", THREADS)
    assert words == ["None", *["tc:1:1"] * 3, "None", *["tc:1:2"] * 3, own]


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
def test_only_a_process_from_outside_a_block_follows_the_environment(method: str, tmp_path: Path) -> None:
    (program := tmp_path / "program.py").write_text(PROCESSES)
    assert words_of(program, method, TREATY_XID="tc:1:9") == ["None", "tc:1:2", "tc:1:9"]
