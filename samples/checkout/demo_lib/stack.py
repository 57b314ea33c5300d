"""treatyd, three services and their databases: start, kill, restart, ask."""
import contextlib
import glob
import json
import os
import select
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from http.client import HTTPException

from lossy import LossyProxy
from matrix import MODES, ONLY_IF_NAMED
from ports import free_port
from stopping import Starting, stop_for_good

HERE = os.path.dirname(os.path.abspath(__file__))
SERVERS = os.path.join(HERE, "../../../scripts/servers")
USERS = 40
WALLET = 10000
ITEMS = {"pen": (5000, 3), "book": (5000, 20)}
RARE = (1, 100)  # of each mode its own
RESTARTS = 3  # that may fail in a row, in a demo that stays up


def ask(method, url, body=None, timeout=60, token=None):
    """(status, JSON); status 0 when no answer came."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data=data, method=method, headers={
        "Content-Type": "application/json"})
    if token:
        request.add_header("Authorization", "Bearer " + token)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request, timeout=timeout) as r:
            is_text = r.headers.get("Content-Type", "").startswith("text/plain")
            return r.status, {} if is_text else json.load(r)
    except urllib.error.HTTPError as e:
        try:
            return e.code, json.load(e)
        except ValueError:
            return e.code, {}
    except (OSError, ValueError, HTTPException):
        return 0, {}


def until(what, check, seconds=90):
    """Wait for it; longer where everything is slow. The limit is for what never
    comes: a machine with other things to do may take long for anything."""
    seconds *= until.patience
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        got = check()
        if got:
            return got
        time.sleep(0.02)
    raise TimeoutError(f"waited {seconds} s for {what}")


until.patience = 1


def until_known(question):
    """As a client does: who answers 503 does not know yet, or cannot do it now,
    and is asked again."""
    end = time.monotonic() + 90 * until.patience
    pause = 0.02
    while True:
        answer = question()
        if answer[0] != 503 or time.monotonic() > end:
            return answer
        time.sleep(pause)
        pause = min(2 * pause, 1)


class Process:
    """One program that says 'NAME ready …' and may be killed and restarted."""

    clean_status = 0
    is_kept = False  # the user may kill it

    def __init__(self, name, argv, log, ready):
        self.name, self.argv, self.log, self.ready = name, argv, log, ready
        self.popen = None

    def start(self):
        with Starting():
            self.popen = subprocess.Popen(
                self.argv, stdin=subprocess.DEVNULL, stdout=open(self.log, "a"),
                stderr=subprocess.STDOUT, start_new_session=True)
        if Starting.over:  # for the main thread, and this is another one
            self.kill()
            sys.exit()
        try:
            until(f"{self.name} to be ready", self.is_ready)
        except TimeoutError:
            sys.stderr.write(open(self.log).read()[-3000:])
            raise

    def is_ready(self):
        if self.popen.poll() is not None:
            sys.stderr.write(open(self.log).read()[-3000:])
            raise RuntimeError(f"{self.name} ended with "
                               f"{self.popen.returncode}; log: {self.log}")
        return self.ready()

    def kill(self):
        if self.popen:
            self.popen.kill()
            self.popen.wait()

    def stop(self, seconds):
        """Politely; returns False after saying what was not well."""
        if self.popen is None:
            return True
        if self.popen.poll() is None:
            self.popen.terminate()
        try:
            status = self.popen.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            status = f"kill: still there after {seconds} s"
        return self.judge(status)

    def judge(self, status):
        """False after saying that it should not have ended so."""
        well = status == self.clean_status or (
            self.is_kept and status in (-signal.SIGKILL, -signal.SIGTERM))
        if not well:
            print(f"{self.name} ended with {status}, see {self.log}", flush=True)
        return well


class Shelf:
    """A database of goods. `stock` is what is in it while nobody serves it."""

    def __init__(self, dsn, filled=False):
        self.dsn, self.filled, self.stock = dsn, filled, 0


class Stack:
    services: tuple[str, ...] = ("order", "user", "goods", "notify", "points")

    def __init__(self, build, db, valgrind=False):
        self.build, self.db = build, db
        self.patience = until.patience = 10 if valgrind else 1
        self.crowd = 50 if valgrind else 200
        self.under = ["valgrind", "--quiet", "--vgdb=no", "--leak-check=full",
                      "--show-leak-kinds=definite", "--error-exitcode=9",
                      "--errors-for-leak-kinds=definite"] if valgrind else []
        self.note = ""
        self.mode = "at"
        self.dir = tempfile.mkdtemp(prefix="treaty-demo-")
        os.chmod(self.dir, 0o711)  # the database servers run as other users
        self.servers = []  # what runs them, to be ended
        self.shelves = {}
        self.shelf = "sqlite"  # of every mode but XA
        self.processes = {}
        self.clean = True
        # Services that hear of paid orders by events, and how many of those
        # there were before.
        self.hearers = {}

    # ---- up and down ----

    def __enter__(self):
        try:
            self.start()
        except BaseException as e:
            self.clean = False
            self.__exit__(type(e), e, None)
            raise
        return self

    def __exit__(self, why, *_):
        stop_for_good()
        interrupted = why is KeyboardInterrupt
        for process in reversed(list(self.processes.values())):
            if interrupted:
                process.kill()
            else:
                self.clean = process.stop(60 * self.patience) and self.clean
        for servers in self.servers:
            servers.terminate()
        for servers in self.servers:
            servers.wait()
        if self.clean or interrupted:
            shutil.rmtree(self.dir, ignore_errors=True)
        else:
            print(f"logs are in {self.dir}")

    def start_servers(self, folder, *names):
        """They end with this process, however it ends."""
        with Starting():
            self.servers.append(subprocess.Popen(
                [SERVERS, "run", os.path.join(self.dir, folder),
                 str(os.getpid()), *names],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                start_new_session=True))
        dsn = {}
        for line in self.servers[-1].stdout:
            words = line.split()
            if words == ["ready"]:
                return dsn
            dsn[words[0]] = words[1]
        raise RuntimeError("the database servers did not start")

    def databases(self):
        files = {n: f"sqlite:{self.dir}/{n}.db"
                 for n in ("order", "user", "goods", "notify")}
        if self.db == "postgresql":  # for XA, in a demo without other servers
            server = self.start_servers("db", "postgresql")["postgresql"]
            files["order"] = server
            for name in ("user", "goods"):
                subprocess.run(["psql", "-qX", server, "-c",
                                f'CREATE DATABASE "{name}"'], check=True)
                files[name] = f"{server.rsplit('/', 1)[0]}/{name}"
            self.shelves["postgresql"] = Shelf(files["goods"], filled=True)
            return files
        if self.db == "servers":
            servers = self.start_servers("db")
            files["order"] = servers["postgresql"]
            files["user"] = servers["mariadb"]
            second = servers["postgresql"].rsplit("/", 1)[0] + "/goods"
            subprocess.run(["psql", "-qX", servers["postgresql"], "-c",
                            "CREATE DATABASE goods"], check=True)
            self.shelves["postgresql"] = Shelf(second)
        self.shelves["sqlite"] = Shelf(files["goods"], filled=True)
        return files

    def start(self):
        dsn = self.databases()
        self.dsn = dsn
        ports = {n: free_port() for n in self.services}
        self.url = {n: f"http://127.0.0.1:{ports[n]}" for n in ports}
        if self.db == "servers":
            self.install_capture(dsn["order"])
        self.lossy = LossyProxy(ports["user"])
        self.lossy_points = LossyProxy(ports["points"])
        points = f"http://127.0.0.1:{self.lossy_points.port}/points"
        self.start_treatyd([*self.heartbeat_options(), "--http-targets", points])
        self.add("points", [
            os.path.join(HERE, "../points"), "--port", str(ports["points"]),
            "--db", f"{self.dir}/points.db"],
            lambda: ask("GET", self.url["points"] + "/audit")[0] == 200,
            under=[])
        for name in ("user", "goods", "notify", "order"):
            argv = [os.path.join(self.build, "samples/checkout",
                                 f"checkout-{name}"),
                    "--port", str(ports[name]), "--db", dsn[name],
                    "--treaty", self.agents]
            if name == "order":
                argv += ["--user", f"http://127.0.0.1:{self.lossy.port}",
                         "--goods", self.url["goods"], "--points", points]
            self.add(name, argv, lambda n=name: ask(
                "GET", self.url[n] + "/audit")[0] == 200)
        self.fill()

    def install_capture(self, dsn):
        """Before the service starts: capture also covers later tables."""
        subprocess.run([os.path.join(self.build, "bin/treaty"), "at",
                        "install", dsn], check=True, stdout=subprocess.DEVNULL)

    def heartbeat_options(self):
        # who is silent for three times that is gone, but not before the
        # time for a hello is over
        return ["--heartbeat", f"{500 * self.patience}ms",
                "--hello-timeout", f"{1500 * self.patience}ms"]

    def start_treatyd(self, args):
        self.agents, self.url["treatyd"] = self.add_treatyd(
            "treatyd", args, "/readyz")

    def add_treatyd(self, name, args, ready):
        """Where agents and people reach it."""
        agents = f"tcp://127.0.0.1:{free_port()}"
        http = f"127.0.0.1:{free_port()}"
        self.add(name, [
            os.path.join(self.build, "bin/treatyd"),
            "--data-dir", f"{self.dir}/{name}", "--agents-listen", agents,
            "--http-listen", http, *args],
            lambda: ask("GET", f"http://{http}{ready}")[0] == 200)
        return agents, "http://" + http

    def at_work(self):
        """The name of the treatyd that is; its folder is named so, too."""
        return "treatyd"

    def add(self, name, argv, ready, under=None):
        under = self.under if under is None else under
        self.processes[name] = Process(name, under + argv,
                                       f"{self.dir}/{name}.log", ready)
        self.processes[name].start()

    def fill(self):
        for n in range(USERS):
            self.must("POST", "user", "/wallet",
                      {"user": f"u{n}", "balance": WALLET})
        self.fill_shelf()
        now = self.audit()
        self.money_before, self.stock_before = now["money"], now["stock"]

    def fill_shelf(self):
        """How many items were put on it."""
        items = {**ITEMS, **{f"rare-{mode}": RARE for mode in MODES
                             if mode not in ONLY_IF_NAMED}}
        for item, (quantity, price) in items.items():
            self.must("POST", "goods", "/stock", {
                "item": item, "quantity": quantity, "price": price})
        return sum(quantity for quantity, _ in items.values())

    def add_money(self, user, balance):
        """One more wallet, if it is not there."""
        status, _ = ask("GET", f"{self.url['user']}/wallet?user={user}")
        if status == 404:
            self.must("POST", "user", "/wallet",
                      {"user": user, "balance": balance})
            self.money_before += balance

    @contextlib.contextmanager
    def another(self, name):
        """A second process of a service, on the same database."""
        first = self.processes[name]
        argv = list(first.argv)
        port = free_port()
        argv[argv.index("--port") + 1] = str(port)
        url = f"http://127.0.0.1:{port}/audit"
        second = Process(name, argv, f"{self.dir}/{name}-2.log",
                         lambda: ask("GET", url)[0] == 200)
        try:
            second.start()
            yield
        finally:
            self.clean = second.stop(60 * self.patience) and self.clean

    def post_points(self, query, body):
        return ask("POST", self.url["points"] + "/points" + query, body)[0]

    def use(self, mode):
        """Checkouts are in this mode from now on."""
        self.mode = "msg" if mode in ("events", "brokers") else mode
        wanted = self.shelves["postgresql" if mode == "xa" else self.shelf]
        if wanted.dsn != self.dsn["goods"]:
            self.move_goods(wanted)

    def move_goods(self, to):
        """XA needs a database that can prepare transactions: there goods has
        a shelf of its own, in a second database on the PostgreSQL server."""
        here = next(s for s in self.shelves.values()
                    if s.dsn == self.dsn["goods"])
        here.stock = self.must("GET", "goods", "/audit")["stock"]
        to.stock = 0  # it is counted where it is from now on
        goods = self.processes["goods"]
        self.clean = goods.stop(60 * self.patience) and self.clean
        self.dsn["goods"] = goods.argv[goods.argv.index("--db") + 1] = to.dsn
        goods.start()
        if not to.filled:
            to.filled = True
            self.stock_before += self.fill_shelf()

    @property
    def rare(self):
        """There is one of it."""
        return f"rare-{self.mode}"

    def describe(self):
        if self.db == "embedded":
            return "three SQLite files"
        if self.db == "postgresql":
            return "three PostgreSQL databases"
        goods = "SQLite"
        if self.dsn["goods"].startswith("postgresql:"):
            goods = "PostgreSQL"
        return ("order on PostgreSQL under capture, user on MariaDB, "
                f"goods on {goods}")

    def wait_for_enter(self, left):
        """`left`: lines about what is there to be looked at."""
        treatyd = self.at_work()
        if ask("GET", self.url[treatyd] + "/")[0] == 404:
            print("\nStill running. This treatyd was built without the console; "
                  "the command treaty is below.")
        else:
            print("\nStill running. The console is at "
                  f"{self.url[treatyd]}/")
        print(self.login_hint(), end="")
        print("There you find\n  " + "\n  ".join(left))
        print("The services, which the demo restarts if you kill them:")
        for name in (*self.services, *self.hearers):
            print(f"  {name:<16} {self.url[name]}  "
                  f"pid {self.processes[name].popen.pid:<7} "
                  f"{self.dsn.get(name, '')}".rstrip())
        print(f"  {'agents':<16} {self.agents}")
        books = os.path.normpath(os.path.join(HERE, "../books"))
        print("Try in another terminal:\n"
              f"  export TREATY_DATA_DIR={self.dir}/{treatyd} "
              f"PATH={os.path.join(self.build, 'bin')}:$PATH\n"
              "  treaty tx list --hung\n"
              f"  curl -s {self.url['order']}/checkout -d '"
              '{"token":"mine","user":"u1","item":"book","quantity":2}'
              "'\n"
              f"  {shlex.join([books, self.dir])}")
        if "notify" in self.services:
            print(f"  curl -s {self.url['notify']}/down -d '" '{"down":0}' "'")
        print("The console's search and `treaty find` take an order's number or "
              "token.")
        if "notify" in self.services:
            print('A checkout can name its "mode": "at", "tcc", "saga" or '
                  + ('"xa".' if self.db == "servers" else
                     '"msg". XA needs: make demo KEEP=1 MODE=xa'))
        self.pause()

    def pause(self):
        """Until the user wants everything stopped, restart what ends."""
        terminal = [sys.stdin] if sys.stdin.isatty() else []
        watched = [p for p in self.processes.values() if isinstance(p, Process)]
        for process in watched:
            process.is_kept = True
        try:
            print(("Press Enter" if terminal else
                   "Interrupt or end this process") + " to stop everything.",
                  flush=True)
            while not select.select(terminal, [], [], 0.2)[0]:
                watched = [p for p in watched if self.keep_running(p)]
            sys.stdin.readline()
        except KeyboardInterrupt:
            pass
        self.let_go()

    def keep_running(self, process):
        """False if it has ended, and does not start again."""
        if process.popen.poll() is None:
            return True
        self.clean = process.judge(process.popen.returncode) and self.clean
        for _ in range(RESTARTS):
            try:
                process.start()
            except (RuntimeError, TimeoutError):
                process.kill()
            else:
                print(f"{process.name} had ended, and runs again as pid "
                      f"{process.popen.pid}", flush=True)
                return True
        print(f"{process.name} does not start again, see {process.log}",
              flush=True)
        return False

    def login_hint(self) -> str:
        """A line that tells admin how to log in. Only a terminal gets the password."""
        for path in glob.glob(f"{glob.escape(self.dir)}/*/admin-password"):
            with open(path, encoding="ascii") as f:
                password = f.read() if os.isatty(1) else f"in {path}"
            return f"Log in as admin with the one-time password {password}\n"
        return ""

    def said(self):
        """The log of treatyd."""
        with open(f"{self.dir}/treatyd.log", encoding="utf-8") as f:
            return f.read()

    # ---- talking to it ----

    def must(self, method, service, path, body=None):
        status, answer = ask(method, self.url[service] + path, body)
        if status != 200:
            raise RuntimeError(f"{method} {service}{path}: {status} {answer}")
        return answer

    def own(self, token):
        """The same one in another mode is for another checkout."""
        return f"{self.mode}-{token}"

    def checkout(self, token, user="u1", item="pen", quantity=1, once=False,
                 **more):
        """How it ended; `once`: what is answered first, also "not known"."""
        body = {"mode": self.mode, "token": self.own(token),
                "user": user, "item": item, "quantity": quantity, **more}

        def post():
            answer = ask("POST", self.url["order"] + "/checkout", body,
                         timeout=90 * self.patience)
            if "xid" in answer[1]:  # it may have been at the breakpoint
                body.pop("hold_ms", None)
            return answer
        return post() if once else until_known(post)

    def treaty(self, *args):
        """The command line, as an operator would type it."""
        return subprocess.run(
            [os.path.join(self.build, "bin/treaty"), "--data-dir",
             f"{self.dir}/{self.at_work()}", *args], stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, stdin=subprocess.DEVNULL)

    def coordinator(self, path):
        """What it answers to whoever can read its folder."""
        treatyd = self.at_work()
        try:
            with open(f"{self.dir}/{treatyd}/token", encoding="ascii") as f:
                token = f.read().strip()
        except OSError:
            return 0, {}
        return ask("GET", self.url[treatyd] + path, token=token)

    def transactions(self):
        status, answer = self.coordinator("/api/v1/transactions?limit=1000")
        if status != 200:
            raise RuntimeError(f"list transactions: {status} {answer}")
        return answer["transactions"]

    def transaction(self, xid):
        status, answer = self.coordinator(f"/api/v1/transactions/{xid}")
        return answer if status == 200 else None

    @contextlib.contextmanager
    def frozen(self, name):
        """The process stands still, as its whole machine may."""
        popen = self.processes[name].popen
        popen.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            popen.send_signal(signal.SIGCONT)

    def revive(self):
        """After a scenario that broke: everything runs, nothing holds."""
        self.lossy.reset()
        for process in self.processes.values():
            if process.popen.poll() is not None:
                process.start()
        self.let_go()

    def let_go(self):
        """Whoever waits at a breakpoint goes on."""
        for name in ("order", "user", "goods", *self.hearers):
            with contextlib.suppress(RuntimeError):  # it is down: nobody waits
                for held in self.holds(name):
                    self.go_on(name, held["token"])

    def status(self, xid):
        """The name of its status, also when it has finished."""
        return (self.transaction(xid) or {}).get("status")

    # ---- breakpoints ----

    def holds(self, service):
        """The token and xid of each call that waits at a breakpoint."""
        return self.must("GET", service, "/holding").get("holding", [])

    def holding(self, token, service="order"):
        """The xid of what holds there."""
        held = self.holds(service)
        return next((h["xid"] for h in held if h["token"] == token), None)

    def wait_holding(self, token):
        """… for a checkout that pauses before its decision."""
        token = self.own(token)
        return until(f"checkout {token} to hold", lambda: self.holding(token))

    def release(self, token, refuse=False):
        self.must("POST", "order", "/release", {
            "token": self.own(token), "refuse": 1 if refuse else 0})

    def arm(self, service, point):
        """The next one who comes to this point in the service waits there:
        "phase one" (before the local transaction's end), "phase one done",
        "phase two", "phase two done" (before the coordinator hears of it)."""
        self.must("POST", service, "/hold", {"point": point})

    def wait_held(self, service, point):
        return until(f"{service} to come to {point}",
                     lambda: self.holding(point, service))

    def how_many_hold(self, service, point):
        return sum(h["token"] == point for h in self.holds(service))

    def go_on(self, service, point):
        self.must("POST", service, "/release", {"token": point})

    # ---- auditing ----

    def audit(self):
        """Sums over the services: "money", "stock", "orders", and "left": what
        must be 0 when nothing is unfinished."""
        total, left = {"stock": sum(s.stock for s in self.shelves.values())}, {}
        for name in (*self.services, *self.hearers):
            answer = self.must("GET", name, "/audit")
            for what, n in answer.pop("left", {}).items():
                left[what] = left.get(what, 0) + n
            if name in self.hearers:  # it counts one thing
                answer = {name: sum(answer.values())}
            for what, n in answer.items():
                total[what] = total.get(what, 0) + n
        # Each order of these modes was credited once, and nothing else was.
        if "points" in self.services:
            left["points too many or missing"] = abs(
                total["bonus"] - total["points"])
        if "notify" in self.services:
            left["orders not told, or twice"] = abs(
                total["to_tell"] - total["told"])
        for name, before in self.hearers.items():
            left[f"{name} too many or missing"] = abs(
                total["to_tell"] - before - total[name])
        return {**total, "left": left}

    def is_conserved(self, audit):
        return audit["money"] == self.money_before \
            and audit["stock"] == self.stock_before

    def discrepancy(self, audit):
        """What to print about an audit that is not conserved."""
        return audit

    def settle(self):
        """Wait until nothing is unfinished; how much still is."""
        def left():
            return len(self.transactions()) + sum(
                self.audit()["left"].values())
        try:
            until("everything to finish", lambda: left() == 0)
            return 0
        except TimeoutError:
            return left()

    def take_note(self):
        note, self.note = self.note, ""
        return note
