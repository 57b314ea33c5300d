"""The audit and the breakpoints, which only the demo needs."""

import json
import queue

from django.db import connection
from django.db.models import Count, Sum
from django.http import HttpRequest, JsonResponse

import treaty

from .models import Order

armed: set[str] = set()
paused: dict[queue.Queue[bool], dict[str, str | None]] = {}


def pause(token: str, seconds: float) -> bool:
    """Waits for /release, and returns whether that refused the checkout."""
    released: queue.Queue[bool] = queue.Queue()
    paused[released] = {"token": token, "xid": treaty.current_xid()}
    try:
        return released.get(timeout=seconds)
    except queue.Empty:
        return False
    finally:
        del paused[released]


def breakpoint_at(point: str) -> None:
    try:
        armed.remove(point)
    except KeyError:
        return
    pause(point, 60)


def arm(request: HttpRequest) -> JsonResponse:
    armed.add(json.loads(request.body)["point"])
    return JsonResponse({})


def holding(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"holding": list(paused.values())})


def release(request: HttpRequest) -> JsonResponse:
    body = json.loads(request.body)
    found = [released for released, hold in paused.copy().items() if hold["token"] == body["token"]]
    for released in found:
        released.put(bool(body.get("refuse")))
    return JsonResponse({}, status=200 if found else 404)


def audit(request: HttpRequest) -> JsonResponse:
    sums = Order.objects.aggregate(orders=Count("id"), stock=Sum("quantity", default=0), money=Sum("amount", default=0))
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM undo_log WHERE log_status = 0")
        return JsonResponse({**sums, "left": {"undo rows": cursor.fetchone()[0]}})
