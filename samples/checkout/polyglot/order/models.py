from django.db import models


class Token(models.Model):
    """The buyer and cart that first came with a token. No global transaction writes it."""

    token = models.CharField(max_length=64, primary_key=True)
    user = models.CharField(max_length=64)
    item = models.CharField(max_length=64)
    quantity = models.BigIntegerField()


def order_number(xid: str) -> int:
    """That of the xid which placed the order, so a search for either finds the transaction."""
    return int(xid.rpartition(":")[2])


class Order(models.Model):
    id = models.BigIntegerField(primary_key=True)
    token = models.CharField(max_length=64, unique=True)
    xid = models.CharField(max_length=128)
    user_id = models.CharField(max_length=64)
    item = models.CharField(max_length=64)
    quantity = models.BigIntegerField()
    amount = models.BigIntegerField()

    class Meta:
        db_table = "orders"
