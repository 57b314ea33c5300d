"""The checkout as a saga in code. It holds no locks, so it can wait an hour for the buyer's confirmation."""

from typing import Any

import requests
from django.conf import settings
from django.http import HttpRequest, JsonResponse
from django.views.decorators.http import require_POST

import treaty

from . import demo
from .models import Order, order_number
from .views import failure, read_cart, services


@treaty.saga
def checkout(saga: treaty.SagaRun, cart: dict[str, Any]) -> str:
    amount = remote_step(saga, "pick", settings.GOODS_URL, item=cart["item"], quantity=cart["quantity"])["amount"]
    remote_step(saga, "deduct", settings.USER_URL, user=cart["user"], amount=amount)
    saga.wait("confirmed", timeout=3600)

    def record(db: object, step: treaty.Step) -> str:
        order, is_new = Order.objects.get_or_create(
            token=cart["token"],
            defaults={
                "id": order_number(step.xid),
                "xid": step.xid,
                "user_id": cart["user"],
                "item": cart["item"],
                "quantity": cart["quantity"],
                "amount": amount,
            },
        )
        if not is_new:
            raise treaty.Refused("another checkout has used this token", code="TokenUsed")
        demo.breakpoint_at("record")
        return str(order.id)

    return saga.step("record", record)


def remote_step(saga: treaty.SagaRun, name: str, service: str, **body: Any) -> Any:
    """A step in another service, whose barrier recognizes a repeat by the step's key."""

    def call(op: str, step: treaty.Step) -> Any:
        response = services.post(
            f"{service}/saga/{name}",
            json=body,
            timeout=30,
            params={"trans_type": "saga", "gid": step.xid, "branch_id": step.key, "op": op},
        )
        if response.status_code == requests.codes.conflict:
            raise treaty.Refused(response.json()["message"], code=response.json()["error"])
        response.raise_for_status()
        if "TX-Receipt" not in response.headers:  # the step is then repeated
            raise requests.HTTPError(f"something other than {service} has answered", response=response)
        demo.breakpoint_at(f"{name} {op}")
        return response.json()

    return saga.step(name, lambda db, step: call("action", step), undo=lambda db, step: call("compensate", step))


@require_POST
def start(request: HttpRequest) -> JsonResponse:
    fields = read_cart(request)
    if isinstance(fields, JsonResponse):
        return fields
    cart = {name: fields[name] for name in ("token", "user", "item", "quantity")}
    try:
        run = treaty.start_saga(checkout.at(settings.ORDER_URL + "/saga/steps"), cart, business_key=cart["token"])
    except treaty.Error as error:
        return failure(error.status or 503, error, error.xid)
    return JsonResponse({"xid": run.xid, "status": run.status})


@require_POST
def answer(request: HttpRequest, token: str, confirmed: bool) -> JsonResponse:
    try:
        if confirmed:
            treaty.complete_step("confirmed", business_key=token, machine=checkout.name)
        else:
            treaty.refuse_step("confirmed", "Cancelled", business_key=token, machine=checkout.name)
    except treaty.Error as error:
        return failure(error.status or 503, error, error.xid)
    return JsonResponse({})
