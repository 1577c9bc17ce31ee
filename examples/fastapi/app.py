"""The shop's routes and its timer. run.sh starts it. It has no login: a real shop checks whose order it is."""

from __future__ import annotations

import os
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import FastAPI, Path, Request
from fastapi.responses import JSONResponse
from onced import Onced
from pydantic import BaseModel, Field
from services import Services
from shop import Shop, log
from store import Mismatch, Store, UnknownOrder

RETRY_SECONDS = float(os.environ.get("SHOP_RETRY_SECONDS", "5"))
HTTP_STATUS = {"paid": 200, "already paid": 200, "pending": 202, "declined": 402, "not charged": 409}

client = Onced(namespace="shop")  # ONCED_ENDPOINTS says where the cluster is
store = Store(os.environ["SHOP_DATABASE"])
shop = Shop(client, store, Services(os.environ["SHOP_PROVIDER"]))

OrderNumber = Annotated[int, Path(ge=1, lt=2**63)]


class Cart(BaseModel):
    amount: int = Field(ge=1, lt=10**8)  # in cents


class Payment(BaseModel):
    submission: str = Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")  # made each time that the payment form is shown
    card: str = Field(pattern=r"^[A-Za-z0-9_]{1,64}$")  # the provider's id of the card, never its number


def run_timer(stopping: threading.Event) -> None:
    while not stopping.wait(RETRY_SECONDS):
        try:
            shop.retry(older_than=RETRY_SECONDS)  # newer work is still with its request
        except Exception:
            log.exception("the timer failed, and runs again")


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    stopping = threading.Event()
    timer = threading.Thread(target=run_timer, args=(stopping,), daemon=True)
    timer.start()
    yield
    stopping.set()
    timer.join()
    client.close()  # waits until the last outcomes are recorded


app = FastAPI(lifespan=lifespan)


@app.put("/orders/{order}")
def place(order: OrderNumber, cart: Cart) -> dict[str, object]:
    return store.place(order, cart.amount)._asdict()


@app.get("/orders/{order}")
def show(order: OrderNumber) -> dict[str, object]:
    return store.order(order)._asdict()


@app.post("/orders/{order}/pay")
def pay(order: OrderNumber, payment: Payment) -> JSONResponse:
    response = shop.pay(order, payment.submission, payment.card)
    return JSONResponse(response, HTTP_STATUS[response["status"]])


@app.exception_handler(UnknownOrder)
@app.exception_handler(Mismatch)
def refuse(_: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, 404 if isinstance(error, UnknownOrder) else 422)
