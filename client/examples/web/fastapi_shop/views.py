from decimal import Decimal

from fastapi import FastAPI, HTTPException

from events import OrderPlaced
from fastapi_shop.outbox import enqueue, transaction

app = FastAPI()


@app.post("/orders", status_code=201)
def place_order(amount: Decimal):
    with transaction() as db:
        (order_id,) = db.execute("INSERT INTO orders (amount) VALUES (%s) RETURNING id", [amount]).fetchone()
        enqueue(db, "orders", OrderPlaced(order_id, amount))
        if amount > 1000:
            raise HTTPException(403, "over the credit limit")  # rolls back the order and its message
    return {"order": order_id}
