"""A FastAPI service that places each order once, with the middleware. For payments, see the shop beside it, in shop.py.

While `onced dev` runs, in the root of the repository:

    pip install fastapi uvicorn ./clients/python
    onced ns set shop-fastapi
    uvicorn --app-dir examples/fastapi orders:app --port 8080

Send this twice. Both responses are {"order":1,...}, and GET /placed returns 1:

    curl http://127.0.0.1:8080/orders -H 'Authorization: Bearer alice-secret' \\
        -H 'Idempotency-Key: fastapi-0001' -H 'Content-Type: application/json' -d '{"amount":10}'
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from onced import AsyncOnced
from onced.asgi import Idempotent
from pydantic import BaseModel

USERS = {"Bearer alice-secret": "user-1", "Bearer bob-secret": "user-2"}  # in place of your authentication

client = AsyncOnced(namespace="shop-fastapi")  # ONCED_ENDPOINTS, or http://127.0.0.1:4747


class Order(BaseModel):
    amount: int


orders: list[Order] = []


def who(request: Request) -> str | None:
    """Verifies the caller. A replay skips the route and its dependencies, so this must."""
    return USERS.get(request.headers.get("Authorization", ""))


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    yield
    await client.close()  # waits until the last outcomes are recorded


app = FastAPI(lifespan=lifespan)
app.add_middleware(Idempotent, client=client, caller=who, paths=["/orders"])


@app.post("/orders", status_code=201)
async def place(order: Order) -> dict[str, int]:
    orders.append(order)
    return {"order": len(orders), "amount": order.amount}


@app.get("/placed")
async def placed() -> int:
    return len(orders)
