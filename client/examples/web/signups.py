from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Request

from odradek.client import OdradekError, Producer, json_serializer


@asynccontextmanager
async def lifespan(app):
    async with Producer(value_serializer=json_serializer, delivery_timeout_ms=1_000) as producer:
        yield {"producer": producer}


app = FastAPI(lifespan=lifespan)


@app.post("/signups", status_code=202)
async def sign_up(email: str, request: Request):
    try:
        await request.state.producer.publish("newsletter", {"email": email})
    except OdradekError as error:
        raise HTTPException(503, "please try again") from error
    return {"accepted": email}
