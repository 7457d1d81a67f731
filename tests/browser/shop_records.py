"""The topics of the demo's shop, and a record for each of them."""

import json
import struct
from typing import NamedTuple

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
#: By name: partitions, and settings of its own. The queue `emails` brings two more topics.
TOPICS = {
    "orders": (6, {"retention.ms": 30 * DAY_MS}),
    "payments": (3, {"retention.ms": 365 * DAY_MS}),
    "customers": (3, {"cleanup.policy": "compact", "min.compaction.lag.ms": HOUR_MS}),
    "inventory": (3, {"cleanup.policy": "compact"}),
    "shipments": (3, {}),
    "page-views": (6, {"retention.ms": 6 * HOUR_MS, "compression.type": "zstd"}),
    "search-queries": (2, {"retention.ms": DAY_MS}),
    "warehouse.sensors": (2, {"retention.bytes": 1 << 30}),
    "ledger": (1, {"retention.ms": -1}),
    "returns": (1, {}),
}
CUSTOMERS = 60
PRODUCTS = {"mug": 1250, "teapot": 3900, "notebook": 850, "pencil": 180, "lamp": 6400, "blanket": 7900}
COUNTRIES = ("AT", "CZ", "DE", "FR", "NL", "PL")


class Draft(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: tuple = ()


def as_json(**fields):
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()


def order(random, number):
    buyer = f"customer-{random.randint(1, CUSTOMERS)}"
    items = [
        {"sku": sku, "quantity": random.randint(1, 3), "price_cents": PRODUCTS[sku]}
        for sku in random.sample(list(PRODUCTS), random.randint(1, 3))
    ]
    value = as_json(
        id=f"order-{number}",
        customer=buyer,
        total_cents=sum(item["quantity"] * item["price_cents"] for item in items),
        currency="EUR",
        items=items,
        shipping={"country": random.choice(COUNTRIES), "express": random.random() < 0.2},
        coupon="WINTER10" if random.random() < 0.1 else None,
    )
    headers = (
        ("content-type", b"application/json"),
        ("source", random.choice([b"web", b"web", b"app"])),
        ("trace-id", random.randbytes(8).hex().encode()),
    )
    return Draft(buyer.encode(), value, headers)


def payment(random, number):
    value = as_json(
        order=f"order-{number}",
        amount_cents=random.randrange(500, 20_000, 10),
        method=random.choice(["card", "card", "transfer", "voucher"]),
        status="declined" if random.random() < 0.05 else "captured",
    )
    return Draft(f"order-{number}".encode(), value, (("content-type", b"application/json"),))


def customer(random, number):
    """Every tenth is a tombstone."""
    name = f"customer-{random.randint(1, CUSTOMERS)}"
    value = as_json(
        email=f"{name}@example.com", country=random.choice(COUNTRIES), newsletter=random.random() < 0.4
    )
    return Draft(name.encode(), value if number % 10 else None)


def stock(random, number):
    value = as_json(in_stock=random.randint(0, 400), reserved=random.randint(0, 12))
    return Draft(random.choice(list(PRODUCTS)).encode(), value)


def shipment(random, number):
    value = as_json(parcel=f"parcel-{number}", status=random.choice(["packed", "in transit", "delivered"]))
    return Draft(f"order-{number}".encode(), value)


def page_view(random, number):
    path = random.choice(["/", "/cart", "/checkout", *(f"/products/{sku}" for sku in PRODUCTS)])
    value = as_json(path=path, status=200, duration_ms=round(random.lognormvariate(4, 0.5)))
    return Draft(f"visit-{number // 7}".encode(), value)


def search(random, number):
    """Plain text, without a key."""
    words = random.choice(["blue", "large", "cheap", "café"]), random.choice(list(PRODUCTS))
    return Draft(None, " ".join(words).encode())


def reading(random, number):
    """Binary, and never valid UTF-8."""
    value = struct.pack(">HIff", 0xFF01, number, random.gauss(18, 1), random.gauss(45, 3))
    return Draft(f"shelf-{random.randint(1, 8)}".encode(), value + random.randbytes(34))


def booking(account, number, amount_cents):
    return Draft(account.encode(), as_json(order=f"order-{number}", amount_cents=amount_cents))


def email(template, number):
    value = as_json(to=f"customer-{number}@example.com", template=template, order=f"order-{1000 + number}")
    return Draft(f"customer-{number}".encode(), value, (("content-type", b"application/json"),))


#: By topic: what makes a record, how many it has at the start, and how many it gets in a second.
TRAFFIC = {
    "orders": (order, 1200, 4),
    "payments": (payment, 1100, 3),
    "customers": (customer, 120, 0),
    "inventory": (stock, 200, 0.3),
    "shipments": (shipment, 700, 0.5),
    "page-views": (page_view, 4000, 40),
    "search-queries": (search, 500, 1),
    "warehouse.sensors": (reading, 800, 1),
}
