"""The service with the ASGI middleware."""

import os
from typing import Any

from fastapi import FastAPI, HTTPException, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import FileResponse, StreamingResponse
from handler import METHODS, NAMESPACE, Mapped, Run, outer_headers, rules
from onced import AsyncOnced
from onced.asgi import Idempotent
from starlette.background import BackgroundTask


async def handle(request: Request) -> Response:
    if "X-Refuse" in request.headers:
        return Response(status_code=401)
    run = await run_in_threadpool(Run, request.headers, await request.body())
    if run.do == "throw":
        raise HTTPException(run.status)
    if run.do == "file":
        return FileResponse(run.file, run.status, dict(run.headers))
    response = StreamingResponse(run.parts(), run.status) if run.streams else Response(run.body, run.status)
    for name, value in run.headers:
        response.headers.append(name, value)
    if run.goes_on:
        response.background = BackgroundTask(run.go_on)
    return response


def outer(app: Any) -> Any:
    async def serve(scope: Any, receive: Any, send: Any) -> None:
        async def add(message: Any) -> None:
            if message["type"] == "http.response.start":
                added = outer_headers(Request(scope).headers.get("Origin"))
                message["headers"] = [*message["headers"], *((name.encode(), value.encode()) for name, value in added.items())]
            await send(message)

        await app(scope, receive, add)

    return serve


app = shop = FastAPI(exception_handlers={Mapped: lambda _, error: Response(status_code=error.args[0])})
shop.add_middleware(Idempotent, client=AsyncOnced(namespace=NAMESPACE), **rules(lambda request: request.headers.get("X-User")))
shop.add_middleware(outer)
for path in "/bare/{rest:path}", "/guarded/{rest:path}", "/starred/{rest:path}", "/orders/{id}/pay":
    shop.add_api_route(path, handle, methods=METHODS)
if os.environ["PREFIX"]:
    app = FastAPI()
    app.mount(os.environ["PREFIX"], shop)
