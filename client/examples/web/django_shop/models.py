from django.db import models
from django.db.models.functions import Now


class Outbox(models.Model):
    topic = models.TextField()
    key = models.TextField(null=True)
    value = models.BinaryField()
    headers = models.JSONField()
    created_at = models.DateTimeField(db_default=Now())
    due_at = models.DateTimeField(db_default=Now(), db_index=True)
    error = models.TextField(null=True)

    class Meta:
        db_table = "outbox"
        indexes = [models.Index(fields=["topic", "key", "id"])]


class Handled(models.Model):
    id = models.TextField(primary_key=True)
    created_at = models.DateTimeField(db_default=Now())


class Order(models.Model):
    amount = models.DecimalField(max_digits=10, decimal_places=2)

    class Meta:
        db_table = "orders"


class Invoice(models.Model):
    order_id = models.BigIntegerField()
    amount = models.DecimalField(max_digits=10, decimal_places=2)

    class Meta:
        db_table = "invoices"
