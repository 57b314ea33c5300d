"""Run scenarios, print a line for each mode or scenario, audit, write
report.json."""
import json
import os
import time
import traceback

import brokers
import events
from matrix import MODES
from output import story

# What a mode needs besides the services of all.
STARTS = {"events": events.start, "brokers": brokers.start}
LINE = "{mark} {mode:<8} {name:<44} {outcome:<27} {ms:>6} ms  {note}"
ABOUT = {
    "at": "ordinary SQL with undo records",
    "tcc": "try, confirm, cancel",
    "xa": "the databases' own two-phase commit",
    "saga": "steps and compensations",
    "machine": "a saga as a state machine",
    "msg": "a local commit, and a message to the rest",
    "delay": "a delayed message cancels an unpaid order",
    "mixed": "AT, TCC and HTTP in one transaction",
    "events": "messages through a Redis stream",
    "brokers": "messages through further brokers",
}
FAILURES = """
Now the failures: kill -9 of each service and of the coordinator, lost and
repeated requests, timeouts and crowds. The books are audited after each one."""
NEXT = """
Try next
  make demo KEEP=1             stay up, with the console and faults to repair
  make demo TABLE=1            list every scenario, with its outcome and time
  make demo DB=servers         run on PostgreSQL, MariaDB and four brokers
  make demo SERVICES=polyglot  run services in Django, Go and Node.js
  samples/checkout/README.md   read the code: three short files for each mode"""


def run_one(stack, mode, scenario):
    """Its row of the report, and what to print about it."""
    trace = ""
    begin = time.monotonic()
    expected = scenario.expected(mode)
    try:
        outcome = scenario.run(stack)
        note = stack.take_note()
    except Exception as e:  # a scenario that breaks is a result, not an end
        trace = traceback.format_exc()
        outcome, note = f"broken: {type(e).__name__}", str(e)
        stack.revive()
    unfinished = stack.settle()
    audit = stack.audit()
    row = {
        "name": scenario.name, "mode": mode.upper(), "outcome": outcome,
        "expected": expected,
        # Money and stock are where they were, or where an order says.
        "conserved": stack.is_conserved(audit),
        "unfinished": unfinished,
        "ms": round((time.monotonic() - begin) * 1000),
    }
    if not row["conserved"]:
        note += f" NOT CONSERVED: {stack.discrepancy(audit)}"
    if unfinished:
        note += f" {unfinished} unfinished: {audit.get('left', '')}"
    if good(row):
        return row, LINE.format(mark="ok  ", note=note, **row)
    return row, (LINE.format(mark="OFF ", note=note, **row)
                 + f"\n     expected: {expected}\n{trace}").rstrip()


def good(row):
    return row["outcome"] == row["expected"] and row["conserved"] \
        and row["unfinished"] == 0


def table(rows):
    """Scenarios down, modes across; what is off is spelled out below."""
    modes = list(dict.fromkeys(r["mode"] for r in rows))
    cells = {(r["name"], r["mode"]): r for r in rows}
    print(f"\n{'scenario':<44} {'expected':<27}"
          + "".join(f"{m:>8}" for m in modes))
    names = list(dict.fromkeys(r["name"] for r in rows))
    for name, expected in sorted(
            dict.fromkeys((r["name"], r["expected"]) for r in rows),
            key=lambda line: names.index(line[0])):
        line = f"{name:<44} {expected:<27}"
        for mode in modes:
            r = cells.get((name, mode))
            if r is None or r["expected"] != expected:
                line += f"{'-':>8}"
            else:
                line += f"{r['ms'] if good(r) else 'OFF':>8}"
        print(line)
    print("(milliseconds, if it ended as expected, nothing was lost or made and "
          "nothing is unfinished; else OFF)")
    for r in rows:
        if not good(r):
            print(f"OFF: {r['mode']} {r['name']}: {r['outcome']}, "
                  f"conserved {r['conserved']}, unfinished {r['unfinished']}")


def tell(stack, modes, screen):
    """The two purchases of each mode that has a story; their rows."""
    rows = []
    for mode in story.STORIES:
        if mode in modes:
            stack.use(mode)
            row, text = run_one(stack, mode, story.scenario_of(mode, screen))
            if not good(row):
                screen.add(story.section_of(mode), text)
            screen.close(story.section_of(mode))
            rows.append(row)
    screen.wait_for_stories()
    return rows


def play(stack, chosen, screen, as_table):
    """Run them; what came of it, as it is put into report.json. `as_table`: a
    line for each scenario, and no stories."""
    purchases = [] if as_table else tell(stack, dict(chosen), screen)
    rows = []
    for mode, scenarios in chosen:
        if mode in STARTS:
            STARTS[mode](stack)
        stack.use(mode)
        if as_table:
            screen.add(mode, f"checkout in {mode.upper()} mode, "
                       + stack.describe())
        right = 0
        for scenario in scenarios:
            row, text = run_one(stack, mode, scenario)
            rows.append(row)
            right += good(row)
            if as_table or not good(row):
                screen.add(mode, text)
            screen.step()
        if not as_table:
            mark = "ok " if right == len(scenarios) else "OFF"
            screen.add(mode, f"  {mark} {mode.upper():<8}{right:>3} of "
                       f"{len(scenarios):>2} as expected  {ABOUT[mode]}")
        screen.close(mode)
    now = stack.audit()
    return {"purchases": purchases, "scenarios": rows, "audit": {
        "money_before": stack.money_before, "money_after": now["money"],
        "stock_before": stack.stock_before, "stock_after": now["stock"],
        "orders": now["orders"], "left": now["left"]}}


def add(parts):
    """Several of them as one."""
    total = parts[0]
    for part in parts[1:]:
        total["purchases"] += part["purchases"]
        total["scenarios"] += part["scenarios"]
        left = part["audit"].pop("left")
        for what, n in left.items():
            total["audit"]["left"][what] = total["audit"]["left"].get(
                what, 0) + n
        for what, n in part["audit"].items():
            total["audit"][what] += n
    total["scenarios"].sort(key=lambda r: list(MODES).index(r["mode"].lower()))
    return total


def write(result, path):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as f:
        json.dump(result, f, indent=1)
        f.write("\n")


def all_good(result):
    return all(map(good, result["purchases"] + result["scenarios"]))


def conclude(result, path, as_table):
    """Print the sum of it; True if all is well."""
    audit = result["audit"]
    fine = all_good(result) \
        and audit["money_before"] == audit["money_after"] \
        and audit["stock_before"] == audit["stock_after"] \
        and not any(audit["left"].values())
    if as_table:
        table(result["scenarios"])
    left = ", ".join(f"{n} {what}" for what, n in audit["left"].items()
                     if n or as_table)
    print(f"\nThe audit, after {audit['orders']} paid orders\n"
          f"  money      {audit['money_before']:>9,} before, "
          f"{audit['money_after']:>9,} after (wallets and paid orders)\n"
          f"  stock      {audit['stock_before']:>9,} before, "
          f"{audit['stock_after']:>9,} after (on the shelf and sold)\n"
          "  left over  "
          + (left or "nothing: no undo record, frozen amount or pending order"))
    write(result, path)
    print(f"{'All as expected' if fine else 'SOMETHING IS OFF'}; "
          f"report in {os.path.relpath(path)}", flush=True)
    return fine
