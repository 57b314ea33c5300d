from django.db import models


class Item(models.Model):
    name = models.TextField(primary_key=True)
    price = models.IntegerField()
    stock = models.IntegerField()


class Order(models.Model):
    id = models.BigAutoField(primary_key=True)
    buyer = models.TextField()
    item = models.ForeignKey(Item, models.PROTECT)
