#!/usr/bin/env python3
"""Logging in to a real treatyd, and where its secrets do not stand.

usage: login.py TREATYD TREATY [CASE…]

The one-time password of the first start, sessions, tokens, guesses from many
clients at a time, a restart; then everything that somebody else could read (the
log, /metrics, the audit log, the command lines and environment of the process,
every file of the data directory) is searched for each secret that was used.
"""
import atexit
import http.client
import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time

from fixture import select_cases
from free_port import free_port

treatyd, treaty = sys.argv[1:3]
PASSWORD, OTHER = "a password of some length", "another one of some length"
wrong = []


def check(what, true, *said):
    if not true:
        wrong.append("%s: %s" % (what, " ".join(map(str, said))[:500]))


class Treatyd:
    def __init__(self, folder):
        self.folder, self.data = folder, os.path.join(folder, "data")
        self.log = os.path.join(folder, "log")
        self.port = free_port()

    def start(self, *more, terminal=None):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [treatyd, "--data-dir", self.data, "--agents-listen",
                 "tcp://127.0.0.1:0", "--http-listen",
                 "127.0.0.1:%d" % self.port, "--log-level", "debug", *more],
                stderr=terminal or log)
        atexit.register(self.process.kill)  # however the test ends
        end = time.monotonic() + 90
        while time.monotonic() < end and self.process.poll() is None:
            try:
                if self.ask("GET", "/readyz")[0] == 200:
                    return
            except OSError:
                time.sleep(0.02)
        sys.exit("treatyd is not up: " + self.said())

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        return self.process.wait(90)

    def said(self):
        with open(self.log, encoding="utf-8") as f:
            return f.read()

    def token(self):
        with open(self.data + "/token", encoding="ascii") as f:
            return f.read().strip()

    def ask(self, method, path, body=None, **headers):
        """Status, JSON, headers."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port,
                                                timeout=90)
        sent = {k.replace("_", "-"): v for k, v in headers.items()}
        if body is not None:
            sent["Content-Type"] = "application/json"
            body = json.dumps(body)
        try:
            connection.request(method, path, body, sent)
            answer = connection.getresponse()
            text = answer.read()
            kind = answer.headers["Content-Type"] or ""
            return (answer.status, json.loads(text) if "json" in kind else
                    text.decode(), answer.headers)
        finally:
            connection.close()

    def as_local(self, method, path, body=None):
        return self.ask(method, path, body,
                        Authorization="Bearer " + self.token())

    def log_in(self, user, password):
        """What a browser sends from then on; None if it is not let in."""
        status, answer, headers = self.ask(
            "POST", "/api/v1/login", {"user": user, "password": password})
        if status != 200:
            return None
        return {"Cookie": headers["Set-Cookie"].split(";")[0],
                "X_Treaty_CSRF": answer["csrf"]}


def first_login(d):
    """The one-time password opens nothing but the way to another."""
    path = d.data + "/admin-password"
    with open(path, encoding="ascii") as f:
        said = [f.read()]
    check("mode", os.stat(path).st_mode & 0o777 == 0o600)
    check("the log names the file", "file=admin-password" in d.said())
    session = d.log_in("admin", said[0])
    check("first login", session)
    check("it stays until then", os.path.exists(path))
    check("must change", d.ask("GET", "/api/v1/users", **session)[1].get(
        "code") == "password_change_required")
    status = d.ask("POST", "/api/v1/me/password",
                   {"old": said[0], "new": PASSWORD}, **session)[0]
    check("changed", status == 200, status)
    check("the file is gone", not os.path.exists(path))
    check("over", d.log_in("admin", said[0]) is None)
    return said[0], session


def programs(d, session):
    made = d.ask("POST", "/api/v1/tokens", {
        "label": "ci", "scopes": ["read"]}, **session)
    check("token", made[0] == 201, made)
    token = made[1]["token"]
    bearer = {"Authorization": "Bearer " + token}
    check("reads", d.ask("GET", "/metrics", **bearer)[0] == 200)
    check("does no more", d.ask("POST", "/api/v1/transactions", {"name": "x"},
                                **bearer)[0] == 403)
    used = d.ask("GET", "/api/v1/tokens", **session)[1]["tokens"]
    check("was used", used[0]["used_at"], used)
    return token


def guesses(d):
    """Many at a time: the loop goes on, none is let in."""
    got, slow, begin = [], [], time.monotonic()

    def guess(n):
        got.append(d.ask("POST", "/api/v1/login", {
            "user": "user%d" % n, "password": "guess %d" % n})[0])

    threads = [threading.Thread(target=guess, args=(n,)) for n in range(40)]
    for t in threads:
        t.start()
    while any(t.is_alive() for t in threads):
        begun = time.monotonic()
        d.ask("GET", "/healthz")
        slow.append(time.monotonic() - begun)
    for t in threads:
        t.join()
    # 504: a busy machine has not come to it in time, so nobody knows.
    check("nobody is let in", set(got) <= {401, 429, 504}, got)
    check("some have to wait", 429 in got, got)
    took = time.monotonic() - begin
    check("it answers meanwhile", max(slow) < max(1.5, took / 3), max(slow),
          took)


def restart(d, session, token, how):
    local = d.token()
    d.stop(how)
    d.start()
    check("sessions stay", d.ask("GET", "/api/v1/me", **session)[0] == 200)
    check("the local token is another one", d.token() != local and d.ask(
        "GET", "/api/v1/me", Authorization="Bearer " + local)[0] == 401)
    check("tokens stay", d.ask("GET", "/api/v1/me", Authorization="Bearer " +
                               token)[0] == 200)
    check("users stay", d.as_local("GET", "/api/v1/users")[1]["users"][0][
        "must_change"] is False)
    check("no second admin", d.said().count("created the user") == 1)


def ended_sessions_stay_ended(d, session):
    """A crash right after the response brings back no session and no role."""
    def user(name):
        d.as_local("POST", "/api/v1/users",
                   {"name": name, "role": "operator", "password": PASSWORD})
        return d.log_in(name, PASSWORD)

    def check_demoted(when):
        status, me, _ = d.ask("GET", "/api/v1/me", **demoted)
        check("the session has the new role " + when,
              status == 200 and me["role"] == "viewer", me)

    ended = {name: user(name) for name in ("leaves", "removed")}
    demoted = user("demoted")
    d.as_local("POST", "/api/v1/users/demoted",
               {"role": "viewer", "reason": "moved"})
    check_demoted("at once")
    d.as_local("DELETE", "/api/v1/users/removed")
    user("removed")
    d.ask("POST", "/api/v1/logout", {}, **ended["leaves"])
    d.stop(signal.SIGKILL)
    d.start()
    for name, its in ended.items():
        check(name, d.ask("GET", "/api/v1/me", **its)[0] == 401)
    check_demoted("after the crash")
    check("the CSRF token stays", d.ask(
        "DELETE", "/api/v1/users/demoted", **session)[0] == 200)


def after_an_older_leader(d, session):
    """Version 0.2.0 takes an epoch and leaves the sessions' rows alone."""
    d.stop(signal.SIGTERM)
    store = sqlite3.connect(os.path.join(d.data, "treaty.db"))
    store.execute("UPDATE fence SET epoch = epoch + 1")
    store.commit()
    store.close()
    d.start()
    check("sessions end", d.ask("GET", "/api/v1/me", **session)[0] == 401)


def beside_other_cookies(d, session):
    """Other applications of the domain set theirs too."""
    others = "".join("; c%02d=%0194d" % (i, 0) for i in range(58))
    check("11 KiB of cookies", d.ask(
        "GET", "/api/v1/me", Cookie=session["Cookie"] + others)[0] == 200)


def below_a_base_path(d):
    d.stop(signal.SIGKILL)
    d.start("--http-base-path", "/treaty")
    for path, status in (("/treaty/api/v1/stats", 200), ("/api/v1/stats", 200),
                         ("/treaty/metrics?x", 200), ("/treatyapi/v1/stats", 404),
                         ("/treaty/treaty/api/v1/stats", 404)):
        check(path, d.as_local("GET", path)[0] == status)
    headers = d.ask("POST", "/treaty/api/v1/login",
                    {"user": "leaves", "password": PASSWORD})[2]
    check("the cookie's path", "; Path=/treaty;" in headers["Set-Cookie"])


def search(d, secrets):
    """Nowhere where somebody else could read it."""
    places = {"log": d.said().encode()}
    for path in ("/metrics", "/api/v1/audit?limit=1000", "/api/v1/users",
                 "/api/v1/tokens", "/api/v1/stats"):
        answer = d.as_local("GET", path)[1]
        places[path] = (answer if isinstance(answer, str) else
                        json.dumps(answer)).encode()
    for name in ("cmdline", "environ"):
        with open("/proc/%d/%s" % (d.process.pid, name), "rb") as f:
            places[name] = f.read()
    for name in os.listdir(d.data):
        with open(os.path.join(d.data, name), "rb") as f:
            places[name] = f.read()
    places.pop("token")
    for where, text in places.items():
        for what, secret in secrets.items():
            check("%s in %s" % (what, where), secret.encode() not in text)
    check("the store has hashes",
          any(b"$argon2id$" in text for where, text in places.items()
              if where.startswith("treaty.db")))
    for name in ("token", "treaty.db"):
        mode = os.stat(os.path.join(d.data, name)).st_mode & 0o777
        check("mode of " + name, mode == 0o600, oct(mode))


def audited(d):
    actions = [a["action"] for a in d.as_local(
        "GET", "/api/v1/audit?limit=1000")[1]["audit"]]
    for action in ("user_add", "login", "login_failed", "password_change",
                   "token_create"):
        check("audit of " + action, action in actions, actions)
    check("not flooded", actions.count("login_failed") <= 30)


def planted(data):
    """Somebody was in the folder first, and waits for a secret."""
    os.mkdir(data, 0o700)
    with open(data + "/theirs", "w", encoding="ascii"):
        pass
    os.chmod(data + "/theirs", 0o666)
    os.chmod(data, 0o702)
    os.symlink("theirs", data + "/token.new")


def from_a_file(folder):
    """The first password is in a file."""
    os.mkdir(folder)
    secret = os.path.join(folder, "password")
    with open(secret, "w", encoding="ascii") as f:
        f.write(OTHER + "\n")
    os.chmod(secret, 0o600)
    d = Treatyd(folder)
    planted(d.data)
    d.start("--admin-password-file", secret)
    check("the token is nobody else's", not os.path.islink(d.data + "/token")
          and os.stat(d.data + "/token").st_mode & 0o777 == 0o600)
    check("it warns", "another user can write to" in d.said())
    check("by the file", d.log_in("admin", OTHER))
    check("nothing printed", "one-time" not in d.said())
    d.stop()
    for bad, mode in (("short", 0o600), ("", 0o600), (OTHER, 0o644)):
        with open(secret, "w", encoding="ascii") as f:
            f.write(bad)
        os.chmod(secret, mode)
        done = subprocess.run(
            [treatyd, "--data-dir", folder + "/other", "--agents-listen",
             "tcp://127.0.0.1:0", "--http-listen", "127.0.0.1:0",
             "--admin-password-file", secret], capture_output=True,
            text=True, timeout=90, check=False)
        check("a bad password", done.returncode == 1 and
              "admin_password_file" in done.stderr, done.stderr)


def on_a_terminal(folder):
    os.mkdir(folder)
    d = Treatyd(folder)
    screen, terminal = os.openpty()
    d.start(terminal=terminal)
    text = ""
    while "shown only once" not in text:
        text += os.read(screen, 65536).decode()
    once = re.search(r"one-time password: (\S+)", text)[1]
    check("it logs in", d.log_in("admin", once))
    check("no file has it", not os.path.exists(d.data + "/admin-password"))
    d.stop(signal.SIGKILL)

    subprocess.run([treaty, "dev", "--port=%d" % free_port(), "--data-dir", folder + "/dev", "--", "true"],
                   stdin=subprocess.DEVNULL, stderr=terminal, timeout=90, check=True)
    while "variables" not in text:
        text += os.read(screen, 65536).decode()
    with open(folder + "/dev/console-password", encoding="ascii") as f:
        check("treaty dev prints its link", "/console/#admin=" + f.read().strip() in text, text)


def command(d):
    """treaty login, whoami, logout; the file is nobody else's."""
    home = os.path.join(d.folder, "home")
    os.mkdir(home)
    env = {"HOME": home, "PATH": os.environ["PATH"], "TREATY_COORDINATOR_URL":
           "http://127.0.0.1:%d" % d.port}

    def run(*argv, typed=""):
        return subprocess.run([treaty, *argv], input=typed, env=env,
                              capture_output=True, text=True, timeout=90,
                              cwd=home, check=False)

    check("nobody yet", run("tx", "list").returncode == 5)
    done = run("login", "admin", typed=PASSWORD + "\n")
    check("treaty login", done.returncode == 0, done.stderr)
    check("whoami", "user admin, admin" in run("whoami").stdout)
    kept = os.path.join(home, ".config/treaty/token")
    check("mode of it", os.stat(kept).st_mode & 0o777 == 0o600)
    done = run("user", "add", "bob", "--role", "viewer")
    once = re.search(r"one-time password: (\S+)", done.stdout)
    check("user add", once, done.stdout, done.stderr)
    done = run("login", "bob", typed="%s\n%s\n" % (once[1], OTHER))
    check("bob's first login", done.returncode == 0, done.stderr)
    check("bob looks", run("tx", "list").returncode == 0)
    done = run("user", "list")
    check("bob does no more", done.returncode == 5 and "admin" in done.stderr,
          done.stderr)
    done = run("password", typed="%s\n%s\n" % (PASSWORD, OTHER))
    check("not bob's password", done.returncode == 5, done.stderr)
    done = run("password", typed="%s\n%s\n" % (OTHER, OTHER + "!"))
    check("another password", done.returncode == 0, done.stderr)
    check("bob is still there", run("whoami").returncode == 0)
    check("the old one is over", run("login", "bob", typed=OTHER + "\n")
          .returncode == 5)
    check("logout", run("logout").returncode == 0)
    check("nobody to change it", run("password").returncode == 3)
    check("over", run("whoami").returncode == 5)
    done = run("--data-dir", d.data, "user", "set", "bob", "--reset-password",
               "--reason", "lost")
    check("the way back in", "one-time" in done.stdout, done.stderr)
    return once[1]


def sessions_and_secrets(folder):
    os.mkdir(folder)
    d = Treatyd(folder)
    d.start()
    try:
        once, session = first_login(d)
        token = programs(d, session)
        bobs = command(d)
        key = d.as_local("POST", "/api/v1/applications/shop/keys", {})
        guesses(d)
        audited(d)
        secrets = {
            "password": PASSWORD, "one-time password": once, "bob's": bobs,
            "token": token, "another password": OTHER,
            "an application's": key[1]["secret"],
            "cookie": session["Cookie"].partition("=")[2],
            "csrf": session["X_Treaty_CSRF"], "guess": "guess 7"}
        beside_other_cookies(d, session)
        search(d, secrets)
        restart(d, session, token, signal.SIGTERM)
        restart(d, session, token, signal.SIGKILL)
        search(d, secrets)
        ended_sessions_stay_ended(d, session)
        after_an_older_leader(d, session)
        below_a_base_path(d)
    finally:
        d.stop(signal.SIGKILL)


def main():
    cases = (sessions_and_secrets, from_a_file, on_a_terminal)
    with tempfile.TemporaryDirectory(prefix="treaty-login-") as folder:
        for case in select_cases(cases, sys.argv[3:]):
            case(os.path.join(folder, case.__name__))
    for line in wrong:
        print(line)
    return 1 if wrong else 0


sys.exit(main())
