"""What a Django application of a shop keeps."""

from django.db import models
from django.db.models import Q


class Customer(models.Model):
    name = models.CharField(max_length=40, unique=True)
    email = models.EmailField(null=True)
    balance = models.DecimalField(max_digits=12, decimal_places=2, default=0)
    born = models.DateField(null=True)
    settings = models.JSONField(default=dict)
    active = models.BooleanField(default=True)
    created = models.DateTimeField(auto_now_add=True)
    updated = models.DateTimeField(auto_now=True)


class Product(models.Model):
    code = models.UUIDField(primary_key=True)
    title = models.TextField()
    price = models.FloatField()
    stock = models.PositiveIntegerField(default=0)
    picture = models.BinaryField(null=True)

    class Meta:
        constraints = [models.CheckConstraint(condition=Q(price__gte=0), name="price_not_negative")]


class Order(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="orders")
    products = models.ManyToManyField(Product)
    state = models.CharField(max_length=10, default="new", db_index=True)


class Note(models.Model):
    order = models.ForeignKey(Order, models.SET_NULL, null=True)
    text = models.TextField()
