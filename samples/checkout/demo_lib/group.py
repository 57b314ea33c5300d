"""Three treatyds with one store: a PostgreSQL and its synchronous replica. One
leads, and has one trouble after the other."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from cable import Cable
from stack import SERVERS, Stack, ask, until, until_known
from stopping import Starting

NODES = ("a", "b", "c")
LEASE_S = 2
INTRO = f"""\
Three treatyds, a, b and c, have one store: a PostgreSQL and its synchronous replica.
One of them leads. In the middle of a checkout it is
  killed     by kill -9, and started again later
  frozen     by SIGSTOP, and goes on when another one leads
  cut off    from the database; what it sent arrives when another one leads
  relieved   by `treaty group move`, as before work on its machine
and another one finishes the checkout. The leader's silence has to last {LEASE_S} s (the
setting `lease`), unless it is known to be gone.
"""


class Store:
    """The database of the group, and its replica."""

    def __init__(self, stack: Stack) -> None:
        self.folder = f"{stack.dir}/store"
        dsn = stack.start_servers("store", "postgresql")["postgresql"]
        with Starting():
            replica = subprocess.run(
                [SERVERS, "replica", self.folder], check=True, text=True, stdout=subprocess.PIPE, start_new_session=True
            ).stdout.split()[1]
        self.ports = [urlsplit(url).port or 0 for url in (dsn, replica)]

        def psql(sql: str) -> str:
            return subprocess.run(
                ["psql", "-qXAt", dsn, "-c", sql], check=True, text=True, stdout=subprocess.PIPE
            ).stdout

        psql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        psql("SELECT pg_reload_conf()")
        until(
            "commits to wait for the replica",
            lambda: "sync" in psql("SELECT sync_state FROM pg_stat_replication").split(),
        )

    def fail_over(self) -> None:
        """The server is gone for good, and its replica takes its place."""
        for words in (["kill", self.folder, "postgresql"], ["promote", self.folder]):
            subprocess.run([SERVERS, *words], check=True, start_new_session=True)


class Node:
    def __init__(self, stack: GroupStack, name: str, args: list[str]) -> None:
        self.stack, self.name = stack, name
        self.cables = [Cable(port) for port in stack.store.ports]
        hosts = ",".join(f"127.0.0.1:{cable.port}" for cable in self.cables)
        self.agents, stack.url[name] = stack.add_treatyd(
            name,
            [
                *args,
                "--node",
                name,
                "--coordinator",
                "shop:1",
                "--store",
                f"postgresql://treaty@{hosts}/postgres",
                "--store-timeout",
                f"{3 * stack.patience}s",
                "--lease",
                f"{LEASE_S * stack.patience}s",
            ],
            "/healthz",
        )
        self.process: Any = stack.processes[name]

    def leads(self) -> bool:
        return ask("GET", self.stack.url[self.name] + "/readyz", timeout=5)[0] == 200

    def freeze(self) -> None:
        self.process.popen.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        self.process.popen.send_signal(signal.SIGCONT)

    def cut(self) -> None:
        for cable in self.cables:
            cable.whole.clear()

    def join(self) -> None:
        for cable in self.cables:
            cable.whole.set()

    def relieve(self) -> None:
        """By the next one, as soon as that is known to be there."""
        then = NODES[(NODES.index(self.name) + 1) % len(NODES)]
        until(f"{then} to take over", lambda: self.stack.treaty("group", "move", then).returncode == 0)


class Trouble(NamedTuple):
    name: str
    begin: Callable[[Node], None]
    end: Callable[[Node], None]


TROUBLES = {
    t.name: t
    for t in (
        Trouble("killed", lambda n: n.process.kill(), lambda n: n.process.start()),
        Trouble("frozen", Node.freeze, Node.go_on),
        Trouble("cut off", Node.cut, Node.join),
        Trouble("relieved", Node.relieve, lambda n: None),
    )
}


class Leader:
    """Scenarios know one treatyd, which they kill and start again. Here that is
    whoever leads; it has the trouble that is next, and its start is that
    another one leads."""

    def __init__(self, stack: GroupStack) -> None:
        self.stack = stack
        self.trouble = TROUBLES["killed"]
        self.victim: Node | None = None
        self.since = 0.0

    @property
    def popen(self) -> subprocess.Popen[str]:
        return self.stack.nodes[self.stack.at_work()].process.popen

    def kill(self) -> None:
        if Starting.over:  # each node is ended by itself
            return
        victim = self.stack.nodes[self.stack.at_work()]
        self.since = time.monotonic()
        if self.trouble.name != "relieved":  # it has to lead until then
            self.victim = victim
        self.trouble.begin(victim)
        self.victim = victim

    def start(self) -> None:
        victim = self.victim
        if victim is None:
            return
        then = self.stack.at_work()
        self.stack.took_over(victim.name, self.trouble.name, then, time.monotonic() - self.since)
        self.trouble.end(victim)
        self.victim = None

    def stop(self, _: float) -> bool:
        return True


class GroupStack(Stack):
    def start_treatyd(self, args: list[str]) -> None:
        self.nodes: dict[str, Node] = {}
        self.story: list[str] = []
        self.store = Store(self)
        for name in NODES:
            self.nodes[name] = Node(self, name, args)
        self.agents = ",".join(node.agents for node in self.nodes.values())
        self.leader = self.processes["treatyd"] = Leader(self)
        print(INTRO, flush=True)

    def at_work(self) -> str:
        """Who leads, and has no trouble."""
        return until(
            "somebody to lead",
            lambda: next(
                (name for name, node in self.nodes.items() if node is not self.leader.victim and node.leads()), None
            ),
        )

    def own(self, token: str) -> str:
        """… and with another trouble, too."""
        return f"{super().own(token)}-{self.leader.trouble.name}"

    def coordinator(self, path: str) -> tuple[int, dict]:
        """Somebody else may lead before the question arrives."""

        def question() -> tuple[int, dict]:
            status, answer = super(GroupStack, self).coordinator(path)
            return (503 if status in (0, 401) else status), answer

        return until_known(question)

    def took_over(self, old: str, trouble: str, new: str, after: float) -> None:
        self.story.append(f"{old} {trouble}, {new} led after {after:.1f} s")

    def take_note(self) -> str:
        told, self.story = "; ".join(self.story), []
        note = super().take_note()
        return f"{told} ({note})" if told and note else told or note

    def said(self) -> str:
        text = ""
        for name in self.nodes:
            with open(os.path.join(self.dir, name + ".log"), encoding="utf-8") as f:
                text += f.read()
        return text

    def revive(self) -> None:
        """Also those who stand still or are cut off."""
        for node in self.nodes.values():
            node.join()
            if node.process.popen.poll() is None:
                node.go_on()
        self.leader.victim = None
        super().revive()

    def wait_for_enter(self, left: list[str]) -> None:
        super().wait_for_enter(
            [*left, "and two more treatyds: see `treaty group`, and let another one lead with `treaty group move b`"]
        )
