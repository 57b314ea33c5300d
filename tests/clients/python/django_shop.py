"""The shop on Django and MySQL."""

import json
import uuid

from django.db import DatabaseError, models, transaction
from django.http import JsonResponse
from django.urls import path
from steps import ENV

import treaty.django
import treaty.requests

URL, DB = "http://127.0.0.1:" + ENV["PORT"], "shop"
once = treaty.django.Once(DB)
http = treaty.requests.Session([URL])
http.trust_env = False


class Item(models.Model):
    id = models.CharField(primary_key=True, max_length=64)
    n = models.IntegerField(default=0)

    class Meta:
        app_label, db_table = "shop", "items"


class Declined(Exception):
    pass


def take(name, n):
    return Item.objects.using(DB).filter(id=name, n__gte=n).update(n=models.F("n") - n)


def charge(request, sign):
    payment = json.loads(request.body)
    try:
        with transaction.atomic(DB):
            paid = take(payment["buyer"], sign * payment["price"])
    except DatabaseError as error:
        if not treaty.is_conflict(error):
            raise
        return JsonResponse({}, status=423)
    return JsonResponse({"receipt": uuid.uuid4().hex}, status=200 if paid else 402)


def place_order(order, buyer, item, price, decline):
    for _ in range(2):
        paid = http.post(
            URL + "/shop/pay", json={"buyer": buyer, "price": price}, headers={"Idempotency-Key": "pay"}, timeout=60
        )
        if paid.status_code == 402:
            raise Declined
        if paid.status_code == 423:
            raise treaty.Conflict("the wallet is locked")
        paid.raise_for_status()
    with transaction.atomic(DB):
        Item.objects.using(DB).create(id=order, n=price)
        transaction.on_commit(lambda: Item.objects.using(DB).create(id=order + "-mail"), DB)
        if not take(item, 1):
            raise Declined
    if decline:
        raise Declined


def buy(request):
    try:
        treaty.retry("buy", lambda: place_order(**json.loads(request.body)), attempts=50)
    except Declined:
        return JsonResponse({}, status=409)
    return JsonResponse({})


def reserve(request):
    wanted = json.loads(request.body)
    with transaction.atomic(DB):
        Item.objects.using(DB).create(id=wanted["order"])
        return JsonResponse({}, status=200 if take(wanted["item"], 1) else 402)


def order(request):
    def call():
        if not http.post(URL + "/shop/reserve", data=request.body, timeout=60).ok:
            raise Declined

    try:
        treaty.retry(json.loads(request.body)["order"], call, attempts=50)
    except Declined:
        return JsonResponse({}, status=409)
    return JsonResponse({})


urlpatterns = [
    path("order", order),
    path("reserve", treaty.django.require_xid(reserve)),
    path("pay/reserve", once(reserve)),
    path("buy", buy),
    path("pay", once(charge), {"sign": 1}),
    path("top-up", charge, {"sign": -1}),
]
