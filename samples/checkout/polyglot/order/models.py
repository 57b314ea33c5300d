from django.db import models


class Order(models.Model):
    id = models.BigAutoField(primary_key=True)
    token = models.CharField(max_length=64, unique=True)
    xid = models.CharField(max_length=128)
    user_id = models.CharField(max_length=64)
    item = models.CharField(max_length=64)
    quantity = models.BigIntegerField()
    amount = models.BigIntegerField()

    class Meta:
        db_table = "orders"
