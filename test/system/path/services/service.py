"""The service of ../service.go, behind the ASGI middleware."""

import asyncio
import os
from typing import Any

import onced
import psycopg
import uvicorn
from onced.asgi import Idempotent
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

idle: list[Any] = []
connections = asyncio.Semaphore(4)


async def pay(request: Request) -> Response:
    payment, trouble = await request.json(), request.headers.get("X-Trouble")
    await asyncio.sleep(payment["beforeMs"] / 1000)
    if trouble == "before":
        return Response(status_code=500)
    async with connections:
        try:
            db = idle.pop() if idle else await psycopg.AsyncConnection.connect(os.environ["LEDGER"], autocommit=True)
        except psycopg.OperationalError:
            return Response(status_code=429, headers={"Retry-After": "0"})  # certainly not started
        cursor = await db.execute("SELECT pay(%s, %s)", (payment["order"], request.headers.get("X-Effect-Id", "")))
        (receipt,) = await cursor.fetchone()
        idle.append(db)
    await asyncio.sleep(payment["afterMs"] / 1000)
    if trouble == "after":
        return Response(status_code=500)
    return PlainTextResponse(receipt * payment["copies"], 201, {"X-Receipt": receipt})


ready = Response(headers={"X-Package": onced.__file__})
app = Starlette(routes=[Route("/ready", ready), *(Route(path, pay, methods=["POST", "PUT"]) for path in ("/plain", "/redriven"))])
app.add_middleware(
    Idempotent,
    client=onced.AsyncOnced(namespace="python"),
    caller=lambda request: request.headers.get("X-Customer"),
    paths=["/plain", "/redriven"],
    methods=["POST", "PUT"],
    redrive_for={"/redriven": "18h"},
    effect_header="X-Effect-Id",
    **({"on_omitted": os.environ["ON_OMITTED"]} if "ON_OMITTED" in os.environ else {}),
)
uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), access_log=False)
