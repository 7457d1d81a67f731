from dataclasses import dataclass
from decimal import Decimal


@dataclass
class OrderPlaced:
    order_id: int
    amount: Decimal
