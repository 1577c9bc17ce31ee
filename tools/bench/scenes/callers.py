"""One Python client under the load that does not wait. internal/lab/surge/program.go describes the input and the output."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Awaitable
from functools import cache
from typing import Any, Callable

from onced import AsyncOnced, InFlight, attempt

client = AsyncOnced(os.environ["ONCED_ENDPOINTS"], namespace=os.environ["SURGE_NAMESPACE"], budget=3.0)
unsent: list[str] = []
finished = False


def flush() -> None:
    print("\n".join(unsent), flush=True)
    unsent.clear()


def say(line: str) -> None:
    if not unsent:
        asyncio.get_running_loop().call_soon(flush)
    unsent.append(line)


async def work(call_id: str, key: str, milliseconds: int, is_job: bool) -> str:
    say(f"ran {call_id} {key}")
    await asyncio.sleep(milliseconds / 1000)
    try:
        while is_job and not finished and not attempt().lost:
            await asyncio.sleep(0.05)
    finally:
        if is_job and attempt().lost:
            say(f"lost {call_id}")
    return call_id.zfill(62)


@cache
def guarded(wait: int, lease: int) -> Callable[..., Awaitable[Any]]:
    once = client.once(key="{key}", request=lambda call_id, key, milliseconds, is_job: key, wait=wait / 1000 or None, lease=lease / 1000 or None)
    return once(work)


async def answer(line: str) -> None:
    call_id, _, key, milliseconds, wait, lease = line.split()
    began = time.time_ns() // 1000
    try:
        response = await guarded(int(wait), int(lease))(call_id, key, int(milliseconds), lease != "0")
        say(f"done {call_id} {began} {response}")
    except InFlight:
        say(f"inflight {call_id} {began}")
    except Exception as error:
        say(f"failed {call_id} {began} {error!r}")


async def main() -> None:
    global finished
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    calls: set[asyncio.Task[None]] = set()
    say("ready")
    async for line in lines:
        if line == b"finish\n":
            finished = True
            continue
        call = asyncio.create_task(answer(line.decode()))
        calls.add(call)
        call.add_done_callback(calls.discard)


asyncio.run(main())
