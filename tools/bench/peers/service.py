"""A FastAPI service behind onced's middleware or one for Redis. rivals.go describes the argument."""

from __future__ import annotations

import hashlib
import json
import sys
from typing import Any

import uvicorn
from fastapi import FastAPI, Request, Response
from onced import AsyncOnced
from onced.asgi import Idempotent
from redis.asyncio import Redis

job = json.loads(sys.argv[1])


class RedisGuard:
    """What a team writes for itself. It compares the body, and has no lease to renew."""

    def __init__(self, app: Any) -> None:
        self._app, self._redis = app, Redis.from_url(f"redis://{job['redis']}")

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        request = Request(scope, receive)
        key, body = request.headers["Idempotency-Key"], await request.body()
        record: dict[str, Any] = {"digest": hashlib.sha256(body).hexdigest()}
        if not await self._redis.set(key, json.dumps(record), nx=True, px=30_000):
            stored = json.loads(await self._redis.get(key) or "")
            replays = stored["digest"] == record["digest"] and "body" in stored
            response = Response(stored["body"], stored["status"], {"Idempotent-Replayed": "true"}) if replays else Response(status_code=409)
            await response(scope, receive, send)
            return
        messages: list[Any] = []

        async def unread() -> Any:
            return {"type": "http.request", "body": body}

        async def hold(message: Any) -> None:
            messages.append(message)

        await self._app(scope, unread, hold)
        record.update(status=messages[0]["status"], body=b"".join(message["body"] for message in messages[1:]).decode())
        await self._redis.set(key, json.dumps(record), px=86_400_000)
        for message in messages:
            await send(message)


app = FastAPI()


@app.post("/orders")
async def order(request: Request) -> Response:
    return Response(await request.body(), media_type="application/json")


if job["guard"] == "onced":
    app.add_middleware(Idempotent, client=AsyncOnced(), caller="none")
else:
    app.add_middleware(RedisGuard)
# Connections are idle during the turns of other systems, and a call on one that is just closing fails.
uvicorn.run(app, host="127.0.0.1", port=job["port"], log_level="warning", timeout_keep_alive=3600)
