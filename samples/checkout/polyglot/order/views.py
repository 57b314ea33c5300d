"""The checkout: takes the goods, charges the wallet and records the order, or does none of it."""

import json
from typing import Any

import requests
from django import forms
from django.conf import settings
from django.db import DatabaseError, transaction
from django.http import HttpRequest, JsonResponse
from django.views.decorators.http import require_POST
from urllib3.util import Retry

import treaty
import treaty.requests

from . import demo
from .models import Order, Token, order_number

# The session passes the xid on. If a response is lost, so is its receipt: a repeated call
# then cannot commit twice, because the checkout rolls back, and the buyer can send it again.
services = treaty.requests.Session(origins=[settings.GOODS_URL, settings.USER_URL])
services.trust_env = False
services.mount(
    "http://", requests.adapters.HTTPAdapter(pool_maxsize=48, max_retries=Retry(total=2, allowed_methods=["POST"]))
)


class Cart(forms.Form):
    token = forms.CharField(max_length=64)
    user = forms.CharField(max_length=64)
    item = forms.CharField(max_length=64)
    quantity = forms.IntegerField(min_value=1, max_value=1_000_000)
    mode = forms.ChoiceField(choices=[("at", "AT")], required=False)
    timeout_ms = forms.IntegerField(min_value=1, required=False)
    hold_ms = forms.IntegerField(min_value=0, required=False)


class Declined(Exception):
    """A service refused its part, or did not respond."""


def read_cart(request: HttpRequest) -> dict[str, Any] | JsonResponse:
    """The request's cart, for which its token is then reserved; or the refusal."""
    try:
        form = Cart(dict(json.loads(request.body)))
    except TypeError, ValueError:
        return failure(400, "the body must be a JSON object")
    if not form.is_valid():
        return failure(400, form.errors.as_text())
    cart = form.cleaned_data
    content = {name: cart[name] for name in ("user", "item", "quantity")}
    try:
        with treaty.outside():  # of two carts that arrive together, the primary key admits one
            first, _ = Token.objects.get_or_create(token=cart["token"], defaults=content)
    except DatabaseError as error:
        return failure(503, error)
    if any(getattr(first, name) != value for name, value in content.items()):
        return failure(422, "this token belongs to another buyer or cart; send a new token")
    return cart


@require_POST
def checkout(request: HttpRequest) -> JsonResponse:
    cart = read_cart(request)
    if isinstance(cart, JsonResponse):
        return cart
    if response := earlier_checkout(cart["token"]):
        return response

    try:
        amount = call("GET", settings.GOODS_URL + "/price", params={"item": cart["item"]})["price"] * cart["quantity"]
    except Declined as error:
        return earlier_checkout(cart["token"]) or failure(409, error)

    timeout = (cart["timeout_ms"] or 60_000) / 1000
    try:
        with treaty.transaction("checkout", timeout=timeout, business_key=cart["token"]) as tx:
            # The token first: a repeat finds this row or fails on it, and takes neither goods nor money.
            with transaction.atomic():
                order = Order.objects.create(
                    id=order_number(tx.xid),
                    token=cart["token"],
                    xid=tx.xid,
                    user_id=cart["user"],
                    item=cart["item"],
                    quantity=cart["quantity"],
                    amount=amount,
                )
                demo.breakpoint_at("phase one")
            demo.breakpoint_at("phase one done")
            call("POST", settings.GOODS_URL + "/pick", json={"item": cart["item"], "quantity": cart["quantity"]})
            call("POST", settings.USER_URL + "/deduct", json={"user": cart["user"], "amount": amount})
            if cart["hold_ms"] and demo.pause(cart["token"], cart["hold_ms"] / 1000):
                raise Declined("refused at the last moment")
    except (Declined, DatabaseError, treaty.Conflict) as error:
        # A concurrent request with this token may have been first.
        return earlier_checkout(cart["token"], tx.xid) or failure(409, error, tx.xid)
    except treaty.RolledBack as error:
        return failure(408 if "Timeout" in status_of(tx.xid) else 409, error, tx.xid)
    except treaty.Error as error:  # Unknown, or the coordinator did not take the request
        return failure(503, error, error.xid)
    return JsonResponse({"order": str(order.id), "xid": tx.xid})


def call(method: str, url: str, **options: Any) -> Any:
    try:
        response = services.request(method, url, timeout=30, **options)
        answer = response.json()
    except requests.RequestException as error:
        raise Declined(f"{url} did not respond") from error
    if not response.ok:
        raise Declined(answer["error"])
    return answer


def earlier_checkout(token: str, own_xid: str = "") -> JsonResponse | None:
    """The response to a repeated token. An order's row is visible before its
    transaction is decided, so the coordinator has the last word."""
    orders = Order.objects.filter(token=token).exclude(xid=own_xid)
    try:
        order = orders.first()
        if order is None:
            return None
        status = status_of(order.xid)
        # The coordinator forgets a transaction only after a rollback has removed its row.
        if "Commit" in status or status == "Forgotten" and orders.filter(id=order.id).exists():
            return JsonResponse({"order": str(order.id), "xid": order.xid})
    except DatabaseError as error:
        return failure(503, error)
    return failure(503, "this checkout is not decided yet; ask again", order.xid)


def status_of(xid: str) -> str:
    try:
        return treaty.status(xid)
    except treaty.Error as error:
        return "Forgotten" if error.code == "transaction_not_found" else "Unknown"


def failure(status: int, error: object, xid: str | None = None) -> JsonResponse:
    return JsonResponse({"error": str(error), **({"xid": xid} if xid else {})}, status=status)
