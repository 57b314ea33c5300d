import requests
from django.conf import settings
from django.db.models import F
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404
from django.urls import path

from .models import Item, Order

http = requests.Session()


class Declined(Exception):
    pass


def place_order(buyer: str, item: Item) -> None:
    Order.objects.create(buyer=buyer, item=item)
    paid = http.post(settings.WALLET_URL + "/pay", {"name": buyer, "amount": item.price}, timeout=30)
    if not paid.ok:
        raise Declined(paid.text.strip())
    if not Item.objects.filter(pk=item.pk, stock__gt=0).update(stock=F("stock") - 1):
        raise Declined("out of stock")


def buy(request: HttpRequest) -> HttpResponse:
    item = get_object_or_404(Item, name=request.POST["item"])
    try:
        place_order(request.POST["buyer"], item)
    except Declined as error:
        return HttpResponse(f"declined: {error}\n", status=409)
    return HttpResponse("bought\n")


urlpatterns = [path("buy", buy)]
