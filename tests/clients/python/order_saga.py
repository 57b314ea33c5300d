"""The saga of ../README.md, synchronous and asynchronous."""

import asyncio
import json
import urllib.request
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import treaty

Json = dict[str, Any]
Work = Callable[[Any, treaty.Step], Any]
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
bank_threads = ThreadPoolExecutor(64)  # calls that hang would fill the default executor


def effect(name: str, step: treaty.Step) -> str:
    return (
        f"INSERT INTO effects VALUES ('{step.xid}', '{name}', '{step.input['note']}', '{treaty.current_xid() or ''}')"
    )


def call_bank(name: str, step: treaty.Step) -> Json:
    with opener.open(
        step.input["bank"], json.dumps({"name": name, "key": step.key, "result": step.result}).encode()
    ) as response:
        answer = json.load(response)
    if "refuse" in answer:
        raise treaty.Refused("too little", code="NoMoney")
    if "fail" in answer:
        raise OSError("the bank is down")
    return answer


def options(item: Json, undo: Work) -> Json:
    """Of a step or wait in the script."""
    given = {key: item[key] for key in ("argument", "harmless", "max_attempts") if key in item}
    given |= {"point_of_no_return": True} if "pivot" in item else {}
    return given | {"undo": undo if item.get("undo") else None, "timeout": item.get("timeout_ms", 0) / 1000 or None}


def label(item: Json) -> str:
    return f"{item['name']} {item.get('argument', '')}".strip()


def blocking(execute: Callable[[Any, str], object]) -> treaty.SagaFunction:
    @treaty.saga(version=2)
    def order(saga: treaty.SagaRun, cart: Json) -> object:
        def work(name: str) -> Work:
            def run(db: Any, step: treaty.Step) -> Json:
                execute(db, effect(name, step))
                if name == "nested":
                    saga.sleep("inside", 0)
                return call_bank(name, step)

            return run

        def perform(item: Json) -> object:
            if "bug" in item:
                raise LookupError(item["bug"])
            item = item.get("race", item)  # nothing can overtake a synchronous step
            given = options(item, work("undo " + label(item)))
            try:
                if "replay" in item:
                    order.replay(item["replay"])
                    return None
                if "amount" in item:
                    return saga.wait(item["name"], **given)["amount"] + 0
                return (
                    saga.wait(item["name"], **given)
                    if "wait" in item
                    else saga.step(item["name"], work(label(item)), **given)
                )
            except treaty.Error as error:
                if "catch" not in item:
                    raise
                return f"{error.code}: {error}"

        if "script" in cart:
            return [perform(item) for item in cart["script"]]
        seat, caught = saga.step("reserve", work("reserve"), undo=work("undo reserve")), ""
        for name in cart["extra"]:
            saga.step(name, work(name))
        try:
            saga.step("voucher", work("voucher"), undo=work("undo voucher"))
        except treaty.Refused as refusal:
            caught = f"{refusal.code}: {refusal}"
            saga.step("charge", work("charge"), undo=work("undo charge"))
        saga.sleep("cool-off", 0.01)
        answer = saga.wait("confirmed", timeout=cart["timeout"] / 1000)
        saga.step("ship", work("ship"), point_of_no_return=True)
        saga.step("mail", work("mail"))
        return {"seat": seat, "answer": answer, "version": saga.version, "caught": caught}

    return order


def asynchronous(execute: Callable[[Any, str], Awaitable[object]]) -> treaty.SagaFunction:
    @treaty.saga(version=2)
    async def order(saga: treaty.AsyncSagaRun, cart: Json) -> object:
        def work(name: str) -> Work:
            async def run(db: Any, step: treaty.Step) -> Json:
                await execute(db, effect(name, step))
                if name == "nested":
                    await saga.sleep("inside", 0)
                return await asyncio.get_running_loop().run_in_executor(bank_threads, call_bank, name, step)

            return run

        def begin(item: Json) -> Awaitable[object]:
            given = options(item, work("undo " + label(item)))
            return (
                saga.wait(item["name"], **given)
                if "wait" in item
                else saga.step(item["name"], work(label(item)), **given)
            )

        async def perform(item: Json) -> object:
            if "bug" in item:
                raise LookupError(item["bug"])
            if "race" in item:
                try:
                    return await asyncio.wait_for(begin(item["race"]), 0.2)
                except TimeoutError:
                    return await begin(item)
            if "amount" in item:
                answer: Any = await begin(item)
                return answer["amount"] + 0
            if "together" in item:
                return await asyncio.gather(*map(perform if item["name"] == "tasks" else begin, item["together"]))
            try:
                return await (order.replay_async(item["replay"]) if "replay" in item else begin(item))
            except treaty.Error as error:
                if "catch" not in item:
                    raise
                return f"{error.code}: {error}"

        if "script" in cart:
            return [await perform(item) for item in cart["script"]]
        seat, caught = await saga.step("reserve", work("reserve"), undo=work("undo reserve")), ""
        for name in cart["extra"]:
            await saga.step(name, work(name))
        try:
            await saga.step("voucher", work("voucher"), undo=work("undo voucher"))
        except treaty.Refused as refusal:
            caught = f"{refusal.code}: {refusal}"
            await saga.step("charge", work("charge"), undo=work("undo charge"))
        await saga.sleep("cool-off", 0.01)
        answer = await saga.wait("confirmed", timeout=cart["timeout"] / 1000)
        await saga.step("ship", work("ship"), point_of_no_return=True)
        await saga.step("mail", work("mail"))
        return {"seat": seat, "answer": answer, "version": saga.version, "caught": caught}

    return order


def answer_or_cancel(client: Any, step: Json) -> Any:
    if step["do"] == "cancel":
        return client.cancel_message(step["xid"], remaining=step.get("remaining", False))
    address = {"xid": step.get("xid"), "business_key": step.get("business_key"), "machine": "order"}
    if step["do"] == "complete":
        return client.complete_step("confirmed", step["data"], **address)
    return client.refuse_step("confirmed", "Declined", reason="no thanks", **address)


def on_commit(client: Any, step: Json) -> Any:
    if step["name"] == "start":
        return client.start_saga_on_commit(step["definition"], step["input"], business_key=step["business_key"])
    address = {"xid": step.get("xid"), "business_key": step.get("business_key")}
    if step["name"] == "complete":
        return client.complete_step_on_commit("confirmed", step["data"], **address)
    return client.refuse_step_on_commit("confirmed", "Declined", reason="no thanks", **address)
