#!/usr/bin/env python3
"""README.md and README.zh-CN.md say the same, and what pages point to is there.

usage: readme.py SOURCE_DIR

Both have the same sections in number and depth, the same code blocks (but for
comments behind a command), the same tables and the same links to files, and
link to each other. The links of every page lead to a file, and to a heading in
it, each file or folder that a page names is there, and docs/README.md leads to every
page in docs/. Every column of a table has a heading, and every page that code, a
man page or a dashboard names exists, with the heading if it names one. The READMEs' figures
are those of docs/reference/performance.md.
"""

import glob
import os
import re
import subprocess
import sys

source = sys.argv[1]
PAGES = ("README.md", "README.zh-CN.md")
wrong = []


def read(name):
    with open(os.path.join(source, name), encoding="utf-8") as f:
        return f.read()


def commands(text):
    return [re.sub(r"\s+#.*", "", line)
            for line in re.findall(r"^    \$ (.*)$", text, re.M)]


def fenced(text):
    return re.findall(r"^```.*?^```", text, re.S | re.M)


def prose(text):
    return re.sub(r"^```.*?^```", "", text, flags=re.S | re.M)


def links(text):
    found = re.findall(r"\]\(([^)]+)\)", prose(text))
    return sorted(link for link in found
                  if link not in PAGES and "://" not in link)


def shape(text):
    """Headings by depth, and each table by its rows' columns."""
    return [re.match(r"#+", line)[0] if line[0] == "#" else line.count("|")
            for line in prose(text).split("\n") if line[:1] in ("#", "|")]


def files(text):
    return sorted(set(re.findall(
        r"`((?:samples|docs|tc|rm-agent|tests|base|brokers|undo|sqlparse|scripts"
        r"|packaging)/[^` …]*)`", text)))


english, chinese = (read(name) for name in PAGES)
for what, of in (("sections and tables", shape), ("commands", commands),
                 ("code blocks", fenced), ("links", links), ("files", files)):
    if of(english) != of(chinese):
        wrong.append("%s differ in %s:\n  %s\n  %s" %
                     (what, " and ".join(PAGES), of(english), of(chinese)))
    if not of(english) and of is not files:
        wrong.append("README.md has no " + what)
for page, other in ((english, PAGES[1]), (chinese, PAGES[0])):
    if "](%s)" % other not in page:
        wrong.append("nothing links to " + other)
for path in links(english) + files(english):
    if not os.path.exists(os.path.join(source, path.split("#")[0])):
        wrong.append("README.md: there is no " + path)



def anchors(text):
    """Headings as GitHub makes them into fragments."""
    for title in re.findall(r"^#+ (.*)$", prose(text), re.M):
        title = re.sub(r"[^\w\- ]", "", title.lower())
        yield title.replace(" ", "-")


def dead_links(name):
    text = read(name)
    for link in re.findall(r"\]\(([^)\s]+)\)", prose(text)):
        path, _, anchor = link.partition("#")
        at = os.path.normpath(os.path.join(os.path.dirname(name), path)) \
            if path else name
        if "://" in link:
            continue
        if not os.path.exists(os.path.join(source, at)):
            yield link
        elif anchor and anchor not in anchors(read(at)):
            yield link


pages = sorted(glob.glob("docs/**/*.md", root_dir=source, recursive=True))
for name in [*PAGES, *pages, "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md",
             "samples/checkout/README.md", "samples/checkout/flash_sale/README.md", "tc/store/README.md"]:
    wrong += ["%s: a column has no heading: %s" % (name, head) for head in
              re.findall(r"^ *(\|.*)\n *\|[-:| ]+$", prose(read(name)), re.M)
              if re.search(r"\|\s*\|", head)]
    wrong += ["%s: %s leads nowhere" % (name, link)
              for link in dead_links(name)]
    wrong += ["%s: there is no %s" % (name, path) for path in files(read(name))
              if not os.path.exists(os.path.join(source, path))]
index = ["README.md", *links(read("docs/README.md"))]
wrong += ["docs/README.md does not lead to " + name
          for name in pages if name.removeprefix("docs/") not in index]


def exists(address):
    path, _, anchor = address.partition("#")
    return path in pages and (not anchor or anchor in anchors(read(path)))


naming = subprocess.run(["git", "-C", source, "grep", "-lIE", r"docs/|\.md"],
                        check=True, capture_output=True, text=True).stdout
for name in naming.splitlines():
    # A long message is several string literals, which can split a path.
    text = re.sub(r"""["'][ \t+\\]*\n[\s+]*["']""", "", read(name))
    wrong += ["%s: there is no %s" % (name, address) for address in
              sorted(set(re.findall(r"\bdocs/[a-z0-9/-]+\.md(?:#[\w-]+)?", text)))
              if not exists(address)]


def rows(text):
    return [line.strip("| ").split(" | ") for line in text.splitlines() if line.startswith("| ")]


def headline_figures():
    """The rows of the READMEs' table, and the numbers of the paragraph below it."""
    page = read("docs/reference/performance.md")
    measured = rows(page)
    checkouts = [
        [database, *(row[3] for row in measured if row[:2] == [database, "checkout"])]
        for database in ("PostgreSQL", "MySQL")
    ]
    shares = [row[2] for row in rows(page.split("writers figures")[1])[2:]]
    (rate,) = (int(row[2]) for row in measured if row[0] == "one AT branch")
    return checkouts, [*shares, f"{round(rate, -3):,}", *re.findall(r"takes (\d+) MB when idle", page)]


for name in PAGES:
    table, below = re.search(r"(?m)^(\| PostgreSQL \| \d.*\n.*\n)\n(.*)", read(name)).groups()
    copied = rows(table), re.findall(r"\d+(?:[.,]\d+)?", below)
    if copied != headline_figures():
        wrong.append(f"{name} has the figures {copied}, and performance.md has {headline_figures()}")

for line in wrong:
    print(line)
sys.exit(1 if wrong else 0)
