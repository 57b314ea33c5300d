#!/usr/bin/env python3
"""The demo that stays up: what it says is there, is there; and it ends well.

  keep.py DEMO BUILD REPORT [OPTION…]
"""
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request


def said(demo):
    """Everything up to its last line."""
    text = ""
    for line in demo.stdout:
        text += line
        if line.startswith("Interrupt or end this process"):
            return text
    sys.exit("the demo ended early:\n" + text)


def ask(url, token):
    request = urllib.request.Request(
        url, headers={"Authorization": "Bearer " + token})
    with urllib.request.urlopen(request, timeout=60) as answer:
        return json.load(answer)


def log_in(console, password):
    request = urllib.request.Request(
        console + "api/v1/login",
        json.dumps({"user": "admin", "password": password}).encode(),
        {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        if not json.load(answer)["must_change"]:
            sys.exit("the demo's password is for more than one login")


def copied(text):
    """What is printed after the lines to try, of which some are treaty's."""
    lines = re.findall(r"^  ((?:export|treaty) .*)$", text, re.M)
    return subprocess.run(["bash", "-c", "\n".join(lines)], text=True,
                          stdout=subprocess.PIPE, check=True).stdout


def look(text):
    console = re.search(r"The console is at (http://\S+/)", text)[1]
    there = dict(re.findall(r"^  (\S+:\d+)  (hung|undecided)", text, re.M))
    if sorted(there.values()) != ["hung", "hung", "undecided"]:
        sys.exit("what is there is not told:\n" + text)
    with open(re.search(r"one-time password in (.*)", text)[1], encoding="ascii") as f:
        log_in(console, f.read())
    api = console + "api/v1/transactions"
    folder = re.search(r"TREATY_DATA_DIR=(\S+)", text)[1]
    with open(folder + "/token", encoding="ascii") as f:
        token = f.read().strip()
    for xid, state in there.items():
        seen = ask(f"{api}/{xid}", token)
        if seen["hung"] != (state == "hung"):
            sys.exit(f"{xid} is not {state}: {seen}")
    seen = copied(text)
    if not all((xid in seen) == (state == "hung")
               for xid, state in there.items()):
        sys.exit("what it says to try does not list what hangs:\n" + seen)
    listed = ask(api + "?limit=100", token)["transactions"]
    waits = [t for t in listed if t["status"] == "AsyncCommitting"]
    if not waits:
        sys.exit(f"no message waits for its time: {listed}")
    with urllib.request.urlopen(console, timeout=60) as page:
        if b"<html" not in page.read():
            sys.exit("no console there")


def buy(text, token, user, **more):
    """The status and the answer; 0 if none came."""
    order = re.search(r"^  order +(\S+)", text, re.M)[1]
    cart = {"token": token, "user": user, "item": "pen", "quantity": 2, **more}
    try:
        with urllib.request.urlopen(order + "/checkout",
                                    json.dumps(cart).encode(), 60) as answer:
            return 200, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)
    except OSError:
        return 0, {}


def books(text, word):
    """The rows that the printed command shows, with single blanks."""
    command = re.search(r"^  (\S+/books .*)$", text, re.M)[1]
    shown = subprocess.check_output(f"{command} {word}", shell=True, text=True)
    return [" ".join(line.split()) for line in shown.splitlines()]


def wait_for_row(text, word, pattern):
    end = time.monotonic() + 60
    while True:
        for row in books(text, word):
            if found := re.fullmatch(pattern, row):
                return found
        if time.monotonic() > end:
            sys.exit(f"the books lack {pattern}: {books(text, word)}")
        time.sleep(0.1)


def buy_in_each_mode(text, on_servers):
    for n, mode in enumerate(("at", "tcc", "saga", "xa")):
        user = f"u2{n}"
        status, answer = buy(text, f"mine-{mode}", user, mode=mode)
        if mode == "xa" and not on_servers:
            if status == 200 or "MODE=xa" not in answer["error"]:
                sys.exit(f"XA on SQLite: {status} {answer}")
            continue
        if status != 200:
            sys.exit(f"{mode}: {status} {answer}")
        wait_for_row(text, answer["order"],
                     f"{answer['order']} mine-{mode} {user} pen 2 6 paid")
        wait_for_row(text, f"mine-{mode}", f"{user} 9994 0 6")
    wait_for_row(text, "", "u7 77 0 0 -9923")  # the dirty row


def kill_during_a_purchase(demo, text):
    """Returns the pid of the restarted order service."""
    threading.Thread(target=buy, args=(text, "killed", "u30"), daemon=True,
                     kwargs={"hold_ms": 60000}).start()
    order = wait_for_row(text, "killed", r"(\d+) killed u30 pen 2 6 paid")[1]
    os.kill(int(re.search(r"^  order .* pid (\d+)", text, re.M)[1]),
            signal.SIGKILL)
    line = demo.stdout.readline()
    restarted = re.fullmatch(r"order had ended, .* pid (\d+)\n", line)
    if not restarted:
        sys.exit("order was not restarted: " + line)
    # As its timeout would, a minute later.
    copied(f"{text}\n  treaty tx rollback {order} -r killed --yes")
    wait_for_row(text, "u30", "u30 10000 0 0")  # neither debit nor order
    return int(restarted[1])


def main():
    demo, build, report, *options = sys.argv[1:]
    process = subprocess.Popen(
        [demo, "--build", build, "--mode", "at", "--only", "success",
         "--keep", "--report", report, *options], stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        start_new_session=True,
        # as in a desktop's terminal, where it is another file's
        env={**os.environ, "PYTHONUNBUFFERED": "1", "JOURNAL_STREAM": "1:2"})
    try:
        text = said(process)
        look(text)
        buy_in_each_mode(text, "servers" in options)
        # The demo is ended before it can restart order once more.
        os.kill(kill_during_a_purchase(process, text), signal.SIGKILL)
    finally:
        process.send_signal(signal.SIGTERM)
        rest = process.stdout.read()
    if process.wait(60) != 0 or "Traceback" in rest:
        sys.exit(f"it ended with {process.returncode}:\n{rest}")


if __name__ == "__main__":
    main()
