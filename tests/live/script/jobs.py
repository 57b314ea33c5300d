#!/usr/bin/env python3
"""Bulk jobs act on all that they counted, once each, also across a crash and a takeover.

usage: jobs.py SOURCE_DIR TREATYD TREATY [CASE…]

The oracle is each transaction's own status and history.
"""

import atexit
import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from fixture import World, check, until
from cluster_world import Servers, cluster, folder, leader, participant, run, shop, treaty, treatyd

MANY = 1300  # more than a batch takes, and six slices of a job
WHY = {"reason": "ticket 7"}


class Client:
    """One connection to a coordinator."""

    def __init__(self, node, token=None):
        self.node = node
        self.connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=90)
        with open(node.data + "/token", encoding="ascii") as file:
            self.token = token or file.read().strip()

    def ask(self, path, body=None):
        self.connection.request(
            "GET" if body is None else "POST",
            "/api/v1/" + path,
            None if body is None else json.dumps(body).encode(),
            {"Authorization": "Bearer " + self.token, "Content-Type": "application/json"},
        )
        response = self.connection.getresponse()
        return response.status, json.load(response)

    def __call__(self, path, body=None):
        status, answer = self.ask(path, body)
        check(path, status < 300, status, answer)
        return answer

    def send(self, n, name="pay"):
        """Messages that wait for an hour; their xids."""

        def some(count):
            api = Client(self.node)
            return [
                api(
                    "messages",
                    {"name": name, "submit": True, "deliveries": [{"to": shop + "/pay", "deliver_after_ms": 3600000}]},
                )["xid"]
                for _ in range(count)
            ]

        with ThreadPoolExecutor(4) as pool:
            return {xid for part in pool.map(some, [len(range(i, n, 4)) for i in range(4)]) for xid in part}

    def count(self, query):
        return self("transactions?total=1&limit=1&" + query)["total"]

    def finished(self, job):
        return until("the job ends", lambda: (got := self("jobs/" + job["id"]))["finished"] and got)

    def dry_run(self, action, **where):
        return self.finished(self("jobs?dry_run=1", {"action": action, "filter": where}))

    def start(self, dry_run, reason=WHY["reason"]):
        return self(f"jobs/{dry_run['id']}/start", {"reason": reason})

    def results(self, job, query=""):
        found, after = [], "0"
        while after:
            page = self(f"jobs/{job['id']}/results?limit=300&after={after}{query}")
            found, after = found + page["results"], page["next"]
        by_xid = {r["xid"]: r for r in found}
        check("each has one result", len(by_xid) == len(found))
        return by_xid

    def history(self, xid):
        return [line["text"] for line in self("transactions/" + xid)["history"]]


def coordinator(*flags):
    w = World(treatyd, treaty)
    atexit.register(shutil.rmtree, w.folder)
    w.url, w.data = shop, f"{folder}/{os.path.basename(w.folder)}"
    w.start(*flags)
    return w


def counts(job):
    return {name: job[name] for name in ("done", "refused", "skipped", "pending", "cancelled") if job[name]}


def all_means_all():
    w = coordinator("--audit-max=20")
    api = Client(w)
    w.good("token", "create", "payroll", "--scope", "service")
    xids = api.send(MANY)
    dry_run = api.dry_run("stop", name="pay")
    check(
        "a dry run changes nothing",
        counts(dry_run) == {"done": MANY} and api.count("stopped=1") == 0 and api("jobs")["jobs"] == [],
        dry_run,
    )
    late = api.send(1)
    job = api.finished(api.start(dry_run))
    check(
        "those that were counted are paused",
        counts(job) == {"done": MANY}
        and set(api.results(job)) == xids
        and api.count("stopped=1") == MANY
        and not api("transactions/" + late.pop())["hung"],
        job,
    )
    check("a second start does nothing", api.start(dry_run, "again") == job)
    check("the history says who and why", "paused by local: ticket 7" in api.history(min(xids)), api.history(min(xids)))

    done = w.treaty("tx", "retry", "--all-matching", "--resource", shop, "-r", "r", "-y")
    check(
        "refusals show",
        done.returncode == 6
        and "resume it first" in done.stdout
        and f"1 done, {MANY} refused, {MANY + 1} matched" in done.stdout,
        done,
    )
    said = json.loads(w.good("tx", "resume", "--all-matching", "--stopped", "-r", "r", "-y", "--json"))
    check(
        "the command resumes all",
        api.count("stopped=1") == 0 and not said["more"] and {r["xid"] for r in said["results"] if r["ok"]} == xids,
        said["done"],
    )
    check("job results", set(w.good("job", "results", said["job"], "--all").split()) >= xids)
    check("job list", [row.split()[2] for row in w.good("job", "list").splitlines()[1:]] == ["resume", "retry", "stop"])
    check("job show", f"{MANY} done, 0 refused" in w.good("job", "show", said["job"]))
    check("too late to cancel", w.treaty("job", "cancel", said["job"]).returncode == 5)
    check("no such job", w.treaty("job", "watch", "999").returncode == 3)

    rare = api.send(2, "rare")
    check("a few among many are found", set(api.results(api.dry_run("stop", name="rare"))) == rare)
    entries = api("audit")["audit"]
    check(
        "each job is one audit entry",
        [e["action"] for e in entries[:4]] == ["resume", "retry", "stop", "token_create"]
        and entries[2]["change"]["job"] == job["id"]
        and entries[2]["reason"] == "ticket 7",
        entries,
    )
    batch = api("batch", {"action": "stop", "filter": {"name": "pay"}, "limit": 1000, **WHY})
    check("a batch", batch["done"] == api.count("stopped=1") == 1000 and batch["more"])
    for result in batch["results"][-3:]:  # audit_max may have pruned earlier ones
        entries = api("audit?xid=" + result["xid"])["audit"]
        check(
            "a batch has an audit entry per transaction",
            [(e["action"], e["xid"], e["done"]) for e in entries] == [("stop", result["xid"], True)],
            entries,
        )

    first, second = api.dry_run("retry", name="pay"), api.dry_run("resume", name="pay")
    for _ in range(20):  # until the cancel is faster than the job
        api.start(first)
        api.start(second)
        job = api(f"jobs/{second['id']}/cancel", {})
        if job["state"] == "cancelled":
            break
        api("batch", {"action": "stop", "filter": {"name": "pay"}, "limit": 1000, **WHY})
        first, second = api.dry_run("retry", name="pay"), api.dry_run("resume", name="pay")
    api.finished(first)
    check(
        "a cancelled job leaves the rest alone",
        job["cancelled_by"] == "local"
        and len(api.results(job, "&outcome=cancelled")) == job["cancelled"] == MANY + 1 - job["done"]
        and api.count("stopped=1") == max(0, 1000 - job["done"]),
        job,
    )
    check("job watch tells", w.treaty("job", "watch", job["id"]).returncode == 6)
    w.stop()


def changes_after_the_count_are_respected():
    w = coordinator()
    api = Client(w)
    same, changed, committed, aborted = (
        api("transactions", {"name": "open", "timeout_ms": 600000})["xid"] for _ in range(4)
    )
    dry_run = api.dry_run("rollback", name="open")
    api(f"transactions/{changed}/branches", {"mode": "TCC", "confirm": shop + "/a", "cancel": shop + "/b"})
    w.decide(committed, "commit")
    w.decide(aborted, "rollback")
    results = api.results(api.finished(api.start(dry_run)))
    check(
        "results",
        {x: (r["outcome"], r["problem"], r["status"]) for x, r in results.items()}
        == {
            same: ("done", None, "Rollbacked"),
            changed: ("refused", "changed", "Begin"),
            committed: ("refused", "wrong_state", "Committed"),
            aborted: ("skipped", None, "Rollbacked"),
        },
        results,
    )
    check(
        "also without a branch the history says who",
        any("ticket 7 (local)" in line for line in api.history(same)),
        api.history(same),
    )

    participant.answers["/book"] = 425
    xid = api(
        "sagas",
        {
            "definition": {
                "name": "trip",
                "steps": [{"name": "book", "action": shop + "/book", "compensation": shop + "/unbook"}],
            }
        },
    )["xid"]
    job = api.finished(api("jobs", {"action": "rollback", "filter": {"kind": "saga"}, **WHY}))
    check("a saga", counts(job) == {"done": 1}, job, api.results(job))
    participant.answers.clear()
    until("the saga is compensated", lambda: w.status(xid) == "Rollbacked")
    w.stop(signal.SIGKILL)  # a graceful stop would wait for the open transaction


def only_operators_change_jobs():
    w = coordinator()
    api = Client(w)
    job = api.dry_run("retry")
    for scope, reads in ("read", 200), ("service", 403):
        other = Client(w, api("tokens", {"label": scope, "scopes": [scope]})["token"])
        check(scope, other.ask("jobs/" + job["id"])[0] == reads)
        for path in "jobs", "jobs?dry_run=1", f"jobs/{job['id']}/start", f"jobs/{job['id']}/cancel":
            check(f"{scope}: {path}", other.ask(path, WHY)[0] == 403)
    check("a reason is required", api.ask(f"jobs/{job['id']}/start", {})[0] == 400)
    check("everything takes a dry run", api.ask("jobs", {"action": "retry", "filter": {}, **WHY})[0] == 400)
    w.stop()


def old_jobs_are_dropped():
    w = coordinator()
    api = Client(w)
    ids = []
    for _ in range(103):
        ids.append(api("jobs", {"action": "retry", "filter": {"name": "none"}, **WHY})["id"])
        while not api("jobs/" + ids[-1])["finished"]:
            time.sleep(0.001)
    until("100 are left", lambda: len(api("jobs")["jobs"]) == 100)
    w.stop(signal.SIGKILL)
    w.start()
    api = Client(w)
    check("the newest", [job["id"] for job in api("jobs")["jobs"]] == ids[:2:-1])
    check("ids are not used again", api.dry_run("retry")["id"] not in ids)
    w.stop()


def interrupt(api, action, crash):
    """Crashes the coordinator in the middle of a job. `crash` returns a client of the next
    one, and whether the job ended there. Returns that client and the finished job."""
    for attempt in range(20):
        job = api.start(api.dry_run(action, name="pay"), f"attempt {attempt}")
        api, resumed = crash(job)
        job = api.finished(job)
        if resumed or action == "delete":
            return api, job
    raise AssertionError("the job was always faster than the crash")


def check_once_each(api, job, xids):
    results = api.results(job)
    check(
        "each is done",
        counts(job) == {"done": len(xids)}
        and set(results) == xids
        and {r["outcome"] for r in results.values()} == {"done"},
        job,
    )
    for xid in xids:
        lines = [line for line in api.history(xid) if job["reason"] + " (" in line]
        check("applied once", len(lines) == 1, xid, lines)
    check("one audit entry", [e["reason"] for e in api("audit")["audit"]].count(job["reason"]) == 1)


def a_job_survives_a_crash():
    w = coordinator()

    def crash(job, *flags):
        w.stop(signal.SIGKILL)
        os.truncate(w.folder + "/log", 0)
        w.start("--log-level=info", *flags)
        Client(w).finished(job)
        with open(w.folder + "/log", encoding="utf-8") as log:
            return Client(w), "job ended" in log.read()

    xids = Client(w).send(MANY)
    api, job = interrupt(Client(w), "retry", crash)
    check_once_each(api, job, xids)

    api, job = interrupt(api, "stop", lambda job: crash(job, f"--hold={int(time.time())}"))
    check(
        "a restored job does not go on",
        job["cancelled_by"] == "treatyd"
        and job["done"] + job["cancelled"] == MANY
        and api.count("stopped=1") >= job["done"],
        job,
    )
    api("hold/release", WHY)

    with subprocess.Popen(
        [treaty, "tx", "stop", "--all-matching", "--name", "pay", "-r", "cli", "-y"],
        env=w.environment(),
        stdout=subprocess.PIPE,
        text=True,
    ) as command:
        until("the job starts", lambda: api("jobs")["jobs"][0]["reason"] == "cli")
        api, _ = crash(api("jobs")["jobs"][0])
        out = command.communicate(timeout=90)[0]
    check(
        "the command follows it through a restart",
        command.returncode == 0 and f"{MANY} done, 0 refused" in out and api.count("stopped=1") == MANY,
        out,
    )
    api, job = interrupt(api, "delete", crash)
    check("what the job deleted counts as done", counts(job) == {"done": MANY} and api.count("name=pay") == 0, job)
    w.stop()
    check("the store is sound", w.treaty("store", "check", w.data).returncode == 0)


def a_job_survives_a_takeover():
    port = Servers("pg").start("postgresql")
    members = cluster("ab", f"postgresql://treaty@127.0.0.1:{port}/postgres", "--lease=2s")

    def crash(job):
        members[0].kill()
        members.reverse()
        Client(leader(members[0])).finished(job)
        members[1].start()
        return Client(members[0]), "job ended" in members[0].log_text()

    xids = Client(members[0]).send(MANY)
    check_once_each(*interrupt(Client(members[0]), "retry", crash), xids)


run(
    all_means_all,
    changes_after_the_count_are_respected,
    only_operators_change_jobs,
    old_jobs_are_dropped,
    a_job_survives_a_crash,
    a_job_survives_a_takeover,
    words=sys.argv[4:],
)
