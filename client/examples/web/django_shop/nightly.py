from datetime import timedelta

from django.db import transaction
from django.utils import timezone

from django_shop.models import Handled
from django_shop.outbox import is_new
from odradek.client.patterns import WorkQueue


def tidy(message):
    with transaction.atomic():
        if is_new("tidy", message):
            Handled.objects.filter(created_at__lt=timezone.now() - timedelta(days=30)).delete()


worker = WorkQueue(queue="nightly", handler=tidy)
