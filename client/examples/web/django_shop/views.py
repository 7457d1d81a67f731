from decimal import Decimal

from django.core.exceptions import PermissionDenied
from django.db import transaction
from django.http import JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST

from django_shop.models import Order
from django_shop.outbox import enqueue
from events import OrderPlaced


@require_POST
def place_order(request):
    with transaction.atomic():
        order = Order.objects.create(amount=Decimal(request.GET["amount"]))
        enqueue("orders", OrderPlaced(order.id, order.amount))
        if order.amount > 1000:
            raise PermissionDenied("over the credit limit")  # rolls back the order and its message
    return JsonResponse({"order": order.id}, status=201)


urlpatterns = [path("orders", place_order)]
