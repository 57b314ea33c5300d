#!/usr/bin/env python3
"""A store that treatyd 0.7.0 left when it was killed opens whole, and its commits still need their receipts.

usage: store_0_7_0.py TREATYD TREATY [--record]

--record writes the fixture; give it the programs of 0.7.0.
"""

import json
import shutil
import signal
import sys
import tarfile
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, check_equal, fetch, output  # noqa: E402
from store_0_6_0 import KEEP, differences, fill  # noqa: E402

FAKES = Path(__file__).parents[2] / "fakes"
WALLET, STOCK, MAIL = ("tx-call." + digit * 16 for digit in "abc")
CALLS = {WALLET: "wallet PUT /pay", STOCK: "stock POST /take", MAIL: "mail POST /send"}
# The receipts that each commit presents, and the call that it then fails for.
COMMITS = {"complete": ([WALLET, STOCK], None), "no-stock": ([WALLET], STOCK), "no-wallet": ([STOCK], WALLET)}


def fill_with_receipts(w: World, name: str) -> list[str]:
    paths = []
    for commit in COMMITS:
        paths.append("transactions/" + w.begin(f"{name} {commit}"))
        for key, resource in CALLS.items():
            w.api(paths[-1] + "/work", {"key": key, "status": "open", "resource": resource})
        w.api(paths[-1] + "/work", {"key": MAIL, "status": "committed"})
    return paths + fill(w, name)


def record(w: World, data: Path, fixture: Path) -> None:
    paths = ["locks"]
    for place, how in ("tables", signal.SIGTERM), ("journal", signal.SIGKILL):
        w.start(*KEEP)
        paths += fill_with_receipts(w, place)
        w.stop(how)
    with tarfile.open(fixture, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in sorted(data.glob("treaty.db*")):
            tar.add(path, path.name)
        w.start(*KEEP)
        (data / "responses.json").write_text(json.dumps({path: w.api(path) for path in paths}, indent=1))
        w.stop()
        tar.add(data / "responses.json", "responses.json")
    shutil.rmtree(data)


def main(fixture: Path) -> None:
    w = World(*sys.argv[1:3])
    data = Path(w.data)
    if "--record" in sys.argv:
        record(w, data, fixture)
    data.mkdir(0o700)
    output("tar", "--no-same-owner", "-xf", fixture, "-C", data)
    responses = json.loads((data / "responses.json").read_text())
    w.good("store", "check", w.data)
    w.start(*KEEP)
    check_equal("its content", [d for path, old in responses.items() for d in differences(old, w.api(path), path)], [])
    w.stop(signal.SIGKILL)

    paths = {response.get("name"): path for path, response in responses.items()}
    w.start(*KEEP)
    headers = {"Authorization": "Bearer " + (data / "token").read_text().strip()}
    for place in "tables", "journal":
        for commit, (receipts, missing) in COMMITS.items():
            name = f"{place} {commit}"
            url = f"http://127.0.0.1:{w.http}/api/v1/{paths[name]}/commit"
            _, answer = fetch(url, {"receipts": receipts}, headers)
            check_equal(name + " commits", "Commit" in w.api(paths[name])["status"], not missing)
            if missing:
                check("the error names the call", CALLS[missing] in answer["detail"], answer)
    w.stop()
    shutil.rmtree(w.folder)


if __name__ == "__main__":
    main(FAKES / "store_0_7_0_killed.tar.xz")
