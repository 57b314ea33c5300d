from django.urls import path

from . import demo, views

urlpatterns = [
    path("checkout", views.checkout),
    path("audit", demo.audit),
    path("hold", demo.arm),
    path("holding", demo.holding),
    path("release", demo.release),
]
