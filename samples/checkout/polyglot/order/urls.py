from django.urls import path

import treaty.django

from . import demo, saga, views

urlpatterns = [
    path("checkout", views.checkout),
    path("saga/checkout", saga.start),
    path("saga/confirm/<token>", saga.answer, {"confirmed": True}),
    path("saga/cancel/<token>", saga.answer, {"confirmed": False}),
    path("saga/steps", treaty.django.view(saga.checkout.endpoint(treaty.django.Barrier()))),
    path("audit", demo.audit),
    path("hold", demo.arm),
    path("holding", demo.holding),
    path("release", demo.release),
]
