#!/usr/bin/env python3
"""The tables of docs/reference/protocol.md say what the code says.

usage: protocol.py SOURCE_DIR

Tags and kinds are those of base/wire/msg.c, message types those of base/wire/msg.h,
error codes those of base/base.h, statuses and modes those of base/status.h.
"""
import os
import re
import sys

source = sys.argv[1]
wrong = []


def read(path):
    with open(os.path.join(source, path), encoding="utf-8") as f:
        return f.read()


def table(heading):
    """{number: name} of the first two columns below a heading."""
    part = docs.split("\n" + heading + "\n")[1].split("\n#")[0]
    return {int(n): name.strip("` ")
            for n, name in re.findall(r"^\| *(\d+) *\|([^|]*)\|", part, re.M)}


def compare(what, code, said):
    for n in sorted(set(code) | set(said)):
        if code.get(n) != said.get(n):
            wrong.append("%s %d: the code says %s, docs/reference/protocol.md %s" %
                         (what, n, code.get(n), said.get(n)))


def enum(text, prefix):
    # Of several names for one number, the first counts.
    return {int(n): name.lower() for name, n in
            reversed(re.findall(r"^\t%s_(\w+) = (\d+)," % prefix, text, re.M))}


docs = read("docs/reference/protocol.md")
msg_c, status_h = read("base/wire/msg.c"), read("base/status.h")

fields = {int(t): "%s, %s" % (name, kind.lower()) for t, kind, name in
          re.findall(r"\[(\d+)\] = \{ KIND_(\w+), "
                     r"offsetof\(struct msg, (\w+)\)", msg_c)}
for name, tag in re.findall(r"#define TAG_(\w+) +(\d+)", msg_c):
    fields[int(tag)] = name.lower() + ", bytes"
compare("tag", fields, table("### Tags"))
compare("type", enum(read("base/wire/msg.h"), "MSG"), table("### Types"))
compare("error", {int(n): name.lower() for name, n in
                  re.findall(r"^\tE_(\w+) = -(\d+),", read("base/base.h"),
                             re.M)}, table("## Errors"))
compare("transaction status", enum(status_h, "GTX"),
        table("### Transaction statuses"))
compare("branch status", enum(status_h, "BRANCH"), table("### Branch statuses"))
compare("mode", enum(status_h, "MODE"), table("### Modes"))
compare("level", enum(read("base/wire/msg.h"), "LEVEL"), table("### Levels"))

if len(fields) < 20:
    wrong.append("the tags of base/wire/msg.c were not found")
for line in wrong:
    print(line)
sys.exit(1 if wrong else 0)
