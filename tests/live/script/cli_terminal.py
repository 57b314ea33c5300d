#!/usr/bin/env python3
"""The treaty command at a terminal, with a real treatyd.

usage: cli_terminal.py TREATYD TREATY

tx watch to the end, questions with yes and no, top with its keys, at several
sizes, progress bars, completion in real shells. And none of it on pipes.
"""
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import termios
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

sys.dont_write_bytecode = True
from cli_world import World, check, until  # noqa: E402
from free_port import free_port  # noqa: E402
from terminal import Terminal  # noqa: E402

w = World(*sys.argv[1:3])
w.start()


def at_terminal(*argv, rows=24, columns=100):
    return Terminal([w.program, *argv], w.environment(), rows, columns)


# ---- tx watch ----

xid = w.begin("watched")
t = at_terminal("tx", "watch", xid)
t.until("is Begin")
w.answers["/wallet/confirm"] = 503
w.decide(xid, "commit")
t.until("commit decided")
t.until("attempt 1 failed")
w.answers.clear()
w.good("tx", "retry", xid, "--reason", "the wallet is back")
t.until("is Committed")
check("watch of a commit", t.ends() == 0, t.text())

xid = w.begin("undone")
t = at_terminal("tx", "watch", xid)
t.until("is Begin")
w.decide(xid, "rollback")
check("watch of a rollback", t.ends() == 7, t.text())
check("watch of one that is over", w.treaty("tx", "watch", xid).returncode == 7)
check("watch of one that is not there",
      w.treaty("tx", "watch", "127.0.0.1:7090:3").returncode in (3, 5))
hung = w.hang("hung", "/never")
done = w.treaty("tx", "watch", hung)
check("watch of one that hangs", done.returncode == 8 and "\033" not in
      done.stdout, done)
xid = w.begin("slow")
done = w.treaty("tx", "watch", xid, "--timeout", "700ms")
check("watch for a time", done.returncode == 1 and
      "did not complete before the timeout" in done.stderr, done)
done = w.treaty("tx", "watch", hung, "--json")
check("watch as JSON", json.loads(done.stdout.splitlines()[-1])["hung"], done)

# Everything that changes; a treatyd that goes away comes back.
t = at_terminal("tx", "watch", "--timeout", "60s")
t.until("CommitFailed  hung")
other = w.begin("other")
t.until(other + ".*Begin.*other")
w.stop(signal.SIGKILL)
t.until("cannot reach")
w.start()
w.decide(xid, "rollback")
t.until(xid + ".*completed: Rollbacked")
os.kill(t.pid, signal.SIGINT)
check("^C ends it", t.ends() == -signal.SIGINT)

# ---- questions ----

t = at_terminal("tx", "rollback", other)
t.until("Begin; rollback would make it")
t.until("Proceed with tx rollback\\? Type yes: ")
t.type("no\n")
check("no", t.ends() == 1 and "nothing was done" in t.text(), t.text())
check("nothing was done", w.status(other) == "Begin")
t = at_terminal("tx", "rollback", other)
t.until("Type yes: ")
t.type("yes\n")
t.until("Reason: ")
t.type("it is in the way\n")
check("yes", t.ends() == 0, t.text())
until("it is rolled back", lambda: w.status(other) == "Rollbacked")

# What changes while it is asked about is left alone.
xid = w.begin("changes")
t = at_terminal("tx", "rollback", xid, "--reason", "r")
t.until("Type yes: ")
w.api("transactions/%s/branches" % xid,
      {"mode": "TCC", "confirm": w.url + "/a", "cancel": w.url + "/b"})
t.type("yes\n")
check("it has changed", t.ends() == 5 and w.status(xid) == "Begin", t.text())
done = w.treaty("tx", "rollback", xid, "--reason", "r")
check("nobody to ask", done.returncode == 2 and "pass --yes" in done.stderr,
      done)
check("still there", w.status(xid) == "Begin")
w.good("tx", "rollback", xid, "--reason", "r", "--yes")

# ---- many, with a bar on the terminal only ----

many = [w.begin("many %d" % i) for i in range(40)]
done = w.treaty("tx", "rollback", "--all-matching", "--text", "many",
                "--dry-run", "--limit", "5")
check("a dry run of many", done.returncode == 0 and
      "5 would be done, 0 refused, 5 of 40 matched" in done.stdout, done)
t = at_terminal("tx", "rollback", "--all-matching", "--text", "many",
                "--limit", "30", "--reason", "too many")
t.until("Proceed with tx rollback on these 30\\? Type yes: ")
t.type("yes\n")
check("many", t.ends() == 0 and "30 done, 0 refused" in t.text(), t.text())
until("30 are rolled back",
      lambda: sum(w.status(x) == "Rollbacked" for x in many) == 30)
done = w.treaty("tx", "rollback", "--all-matching", "--text", "many",
                "--reason", "the others", "--yes")
check("the others", done.returncode == 0 and "10 done" in done.stdout and
      "\033" not in done.stdout + done.stderr and "[#" not in done.stderr,
      done)
until("they are rolled back",
      lambda: all(w.status(x) == "Rollbacked" for x in many))
w.stop()
subprocess.run(["sqlite3", os.path.join(w.data, "treaty.db"), "PRAGMA "
                "user_version"], check=True, stdout=subprocess.DEVNULL)
w.start()

# ---- top ----

for i in range(30):
    w.begin("row %02d" % i)
t = at_terminal("top", "--interval", "200ms", rows=20, columns=120)
t.until("^treaty top, 127.0.0.1:7090")
t.until("active 31, attention 1 ")
until("all of it", lambda: t.read(0.5) and len(t.lines) == 20 and
      t.lines[19].startswith("q quit"))
text, lines = t.text(), t.lines
check("a full screen", t.other and t.hidden and len(lines) == 20, text)
check("heads", lines[4].startswith("NAME"), text)
check("the hung one first, and chosen", hung in lines[5] and
      t.marks[5] == "\033[7m", lines[5], t.marks)
check("no line is too long", all(len(x) <= 120 for x in lines), text)
check("as many as fit", "row 12" in text and "row 13" not in text, text)
t.type("down")
until("the next one is chosen",
      lambda: t.read(0.5) and t.marks.get(6) == "\033[7m")
# A resize may interrupt a write. The terminal reads nothing here, so top's
# writes block and the signals arrive in the middle of one.
for _ in range(200):
    os.kill(t.pid, signal.SIGWINCH)
    time.sleep(0.005)
t.type("/")
t.until("Filter by name")
t.type("\r")
t.gone("Filter by name")
t.resize(12, 60)
os.kill(t.pid, signal.SIGWINCH)
until("it is drawn anew", lambda: t.read(0.5) and
      len(t.lines) == 12 and max(map(len, t.lines)) <= 60)
t.resize(30, 140)
os.kill(t.pid, signal.SIGWINCH)
until("and larger", lambda: t.read(0.5) and len(t.lines) == 30)
t.type("page-down")
t.type("\033[F")            # End
t.until("row 29")
t.type("h")
t.until("needs attention only")
t.gone("row 2")
t.type("h")
t.until("row 2")
t.type("/")
t.until("Filter by name")
t.type("row 1x\x7f7\r")
t.until('matching "row 17"')
t.gone("row 18")
t.type("/")
t.type("\r")
t.until("row 18")
t.type("s")
t.until("shown, sorted by age")
for _ in range(4):
    t.type("s")
t.until("shown, sorted by attention")
t.type("\033[H")            # Home
t.type("enter")
t.until("suggested actions")
check("in full", "POST" in t.text() and hung in t.text(), t.text())
w.answers.clear()
t.type("r")
t.until("Reason for retrying: ")
t.type("escape")
time.sleep(0.2)
t.type("r")
t.until("Reason for retrying: ")
t.type("ticket 4711 \u4f60\r")
t.until("done; status is now|Committed")
until("it is done", lambda: t.read(0.2) or w.status(hung) == "Committed")
t.type("q")
t.until("shown, sorted by attention")
t.gone("hung 1 ")
w.stop(signal.SIGKILL)
t.until("cannot refresh from")
w.start()
t.gone("cannot refresh from")
t.type("q")
check("top ends", t.ends() == 0)
check("the terminal is as it was", not t.other and not t.hidden)

t = at_terminal("top")
t.until("^treaty top")
os.kill(t.pid, signal.SIGTERM)
check("top and a signal", t.ends() == 0 and not t.other and not t.hidden)

# In a shell, so that the terminal outlives it: is it in its old mode again?
t = Terminal(["sh", "-c", "cd; stty -g >a; treaty top; stty -g >b; cmp a b "
              "&& echo same"], w.environment())
t.until("^treaty top")
t.type("q")
t.until("^same")
t.ends()


# Likewise when memory runs out, here for a response of 60 MiB.
class Flood(BaseHTTPRequestHandler):
    blanks = 0

    def do_GET(self) -> None:
        body = b"{}" + b" " * self.blanks
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        try:
            self.wfile.write(body)
        except OSError:
            pass  # treaty has exited

    def log_message(self, *args: object) -> None:
        pass


flood = ThreadingHTTPServer(("127.0.0.1", 0), Flood)
threading.Thread(target=flood.serve_forever, daemon=True).start()
t = Terminal(["sh", "-c", "cd; stty -g >a; (ulimit -d 60000; treaty top -s "
              "http://127.0.0.1:%d); echo status $?; stty -g >b; cmp a b "
              "&& echo same" % flood.server_port], w.environment())
t.until("^treaty top")
Flood.blanks = 60 << 20
t.until("^treaty: out of memory\nstatus 1\nsame")
check("the screen is given back", not t.other and not t.hidden, t.raw[-200:])
t.ends()
flood.shutdown()

# ^Z gives the terminal back to the shell, "fg" draws it anew.
t = Terminal(["bash", "--norc", "--noprofile", "-i"],
             w.environment() | {"PS1": "> "})
t.type("treaty top\n")
t.until("^treaty top, ")
t.type("\x1a")
t.until("Stopped")
check("the shell has its terminal", not t.other and not t.hidden)
t.type("stty -a\n")
t.until(" icanon")
t.type("fg\n")
t.until("^treaty top, ")
check("it is drawn anew", t.other and t.hidden)
t.type("q")
t.gone("^treaty top, ")
t.leave()  # "exit" might come before the shell listens again

# What is typed is seen in the smallest terminal, too.
t = at_terminal("top", rows=3, columns=40)
t.until("^q quit")
t.type("/")
t.until("^Filter by name")
t.type("escape")
t.until("^q quit")

# A coordinator that says nothing at all does not hold up who wants to leave.
os.kill(w.process.pid, signal.SIGSTOP)
t.until("^cannot refresh from")
time.sleep(1.2)
t.type("\x03")
check("^C ends top", t.ends() == 0)
os.kill(w.process.pid, signal.SIGCONT)

# ^C at a password: not every shell would make the terminal show things again.
t = Terminal(["sh", "-c", "trap : INT; treaty login nobody; stty -a"],
             w.environment())
t.until("^password: ")
t.type("\x03")
t.until("icanon")
check("the terminal shows what is typed", " echo " in t.text(), t.text())
t.ends()

done = w.treaty("top")
check("top on a pipe", done.returncode == 0 and "\033" not in done.stdout and
      "active 30" in done.stdout and "row 29" in done.stdout, done)
said = json.loads(w.good("top", "--json"))
check("top as JSON", len(said["transactions"]) == 30 and said["stats"], said)
check("top of nothing", w.treaty(
    "top", "-s", "http://127.0.0.1:%d" % free_port()).returncode == 4)

# ---- locks, agents, audit ----

holder = w.api("transactions", {"name": "holder"})["xid"]
b = w.api("transactions/%s/branches" % holder, {
    "mode": "TCC", "confirm": w.url + "/a", "cancel": w.url + "/b",
    "lock_keys": [{"table": "goods", "key": ["7"]}]})["branch"]
waiter = w.api("transactions", {"name": "waiter"})["xid"]
threading.Thread(target=lambda: subprocess.run(
    ["curl", "-sS", "-o", "/dev/null", "-H", "Content-Type: application/json",
     *(["-H", "Authorization: Bearer " + open(
         w.environment()["TREATY_TOKEN_FILE"]).read().strip()]
       if "TREATY_TOKEN_FILE" in w.environment() else []),
     "http://127.0.0.1:%d/api/v1/transactions/%s/branches" % (w.http, waiter),
     "-d", json.dumps({
         "mode": "TCC", "confirm": w.url + "/a", "cancel": w.url + "/b",
         "lock_wait_ms": 20000,
         "lock_keys": [{"table": "goods", "key": ["7"]}]})],
    check=False), daemon=True).start()
out = until("somebody waits", lambda: holder in w.good("lock", "waits") and
            w.good("lock", "waits"))
check("who waits for whom", waiter in out and "goods(7)" in out and " holder "
      in out, out)
out = w.good("lock", "list", "--waited-for")
check("locks", "goods(7)" in out and holder in out and
      re.search(" 1 +exclusive\n", out), out)
check("no such lock", "no global locks" in w.good("lock", "list", "--resource",
                                               "elsewhere"))
out = w.good("agent", "list")
check("agents", "(HTTP)" in out and w.url in out, out)
check("an agent", "in flight" in w.good("agent", "show", w.url))
check("no such agent", w.treaty("agent", "show", "nobody").returncode == 3)
out = w.good("audit")
check("audit", "ticket 4711 \u4f60" in out and "too many" in out, out)
out = w.good("audit", "--xid", hung, "--action", "retry")
check("audit of one", "ticket 4711" in out and "too many" not in out, out)
out = w.good("audit", "-n", "1")
check("pages", "more: add --before " in out, out)

# ---- progress ----

w.stop()
db = os.path.join(w.data, "treaty.db")
for argv in (["store", "check"], ["store", "dump"], ["store", "compact"]):
    done = w.treaty(*argv, w.data)
    check(" ".join(argv), done.returncode == 0 and done.stderr == "", done)
slow = os.path.join(w.folder, "slow")
shutil.copytree(w.data, slow)
subprocess.run(["sqlite3", os.path.join(slow, "treaty.db"), """
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n
                            WHERE i < 300000)
    INSERT INTO history(gtx, line, wall_ms, text)
    SELECT 5000000000 + i, 1, 0, 'a line that takes some time to be read' FROM n
    """], check=True)
t = Terminal(["sh", "-c", "treaty store dump '%s' >/dev/null" % slow],
             w.environment())
check("it is dumped", t.ends(120) == 0, t.text())
check("a bar", "dumping [#" in t.raw or "dumping [ " in t.raw, t.raw[:300])
check("it is gone at the end", "dumping" not in t.lines[-1], t.lines[-1])
done = w.treaty("store", "dump", slow)
check("no bar on a pipe", done.stderr == "", done.stderr)
w.start()

# ---- completion in shells ----


def shell(argv, before, line, want):
    t = Terminal(argv, w.environment() | {"PS1": "> ", "INPUTRC": "/dev/null"},
                 columns=200)
    t.type(before + "\n")
    t.until("ready")
    t.type(line + "\t")
    t.until(want)
    t.leave()


chosen = w.good("tx", "list", "-q", "-n", "1").split()[0]
front, number = chosen.rsplit(":", 1)
bash = ["bash", "--norc", "--noprofile", "-i"]
source = "source <(treaty completion bash); echo rea''dy"
shell(bash, source, "treaty tx wat", "treaty tx watch")
shell(bash, source, "treaty tx rollback --all-m", "--all-matching")
shell(bash, source, "treaty tx list --status TimeoutRollbackF",
      "TimeoutRollbackFailed")
# Numbers of one life are near each other, those of two are not.
shell(bash, source, "treaty tx show %s:%s" % (front, number[:12]), number[:15])
shell(bash, source, "treaty store check " + w.folder[:-3], w.folder)
for name, argv, source in (
        ("zsh", ["zsh", "-f", "-i"], "autoload -Uz compinit && compinit -u -D;"
         " source <(treaty completion zsh); PS1='> '; echo rea''dy"),
        ("fish", ["fish", "--no-config", "-i"],
         "treaty completion fish | source; echo rea''dy")):
    if not shutil.which(name):
        sys.exit("%s is not installed (scripts/packages has it)" % name)
    shell(argv, source, "treaty tx wat", "treaty tx watch")
    shell(argv, source, "treaty tx list --hu", "--hung")
w.stop()
shutil.rmtree(w.folder)
