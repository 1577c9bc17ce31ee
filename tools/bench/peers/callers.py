"""The benchmark's callers in Python. languages.go describes the argument and the output."""

from __future__ import annotations

import asyncio
import itertools
import json
import secrets
import sys
import time
from collections.abc import Awaitable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any, Callable

from onced import AsyncOnced, Onced

job = json.loads(sys.argv[1])
document = json.loads(job["document"] or "null")
runs: list[str] = []


def fresh_key() -> str:
    return "order:" + secrets.token_hex(17)


def work(key: str) -> str:
    runs.append(key)
    return f"{key}{job['padding']}"


async def async_work(key: str) -> str:
    return work(key)


async def work_on_document(key: str, order: object) -> list[object]:
    return [work(key), order]


def by_powertools() -> Callable[[str], Any]:
    from aws_lambda_powertools.utilities.idempotency import IdempotencyConfig, idempotent_function
    from aws_lambda_powertools.utilities.idempotency.persistence.cache import CachePersistenceLayer
    from redis import Redis

    store = CachePersistenceLayer(client=Redis.from_url(f"redis://{job['redis']}", decode_responses=True))
    lease: Any = SimpleNamespace(get_remaining_time_in_millis=lambda: 30_000)
    guarded = idempotent_function(work, data_keyword_argument="key", persistence_store=store, config=IdempotencyConfig(lambda_context=lease))
    return lambda key: guarded(key=key)


def by_redis() -> Callable[[str], Awaitable[Any]]:
    """The least that an asyncio program can do: SET NX, and then SET."""
    from redis.asyncio import Redis

    redis = Redis.from_url(f"redis://{job['redis']}")

    async def guarded(key: str) -> Any:
        if not await redis.set(key, "pending", nx=True, px=30_000):
            return json.loads(await redis.get(key) or "")
        result = await async_work(key)
        await redis.set(key, json.dumps(result), px=86_400_000)
        return result

    return guarded


blocks = job["guard"] == "powertools" or job["guard"] == "onced" and (job["threads"] or job["callers"] == 1)
guard: Callable[..., Any]
if document:
    guard = AsyncOnced().once(key="{key}")(work_on_document)
elif job["guard"] == "onced":
    guard = Onced().once(key="{key}")(work) if blocks else AsyncOnced().once(key="{key}")(async_work)
else:
    guard = by_powertools() if blocks else by_redis()


async def call(key: str) -> None:
    got = (await guard(key, document))[0] if document else guard(key) if blocks else await guard(key)
    if got != key + job["padding"]:
        sys.exit(f"a wrong answer for {key}: {got!r}")


async def keys_of_a_caller() -> Iterator[str]:
    keys = [fresh_key() for _ in range(job["replayed"])]
    for key in keys:
        await call(key)
    return itertools.cycle(keys) if keys else iter(fresh_key, "")


async def call_until(end: float, keys: Iterator[str], latencies: list[float]) -> None:
    while (began := time.perf_counter()) < end:
        await call(next(keys))
        latencies.append((time.perf_counter() - began) * 1000)


async def main() -> None:
    callers = await asyncio.gather(*(keys_of_a_caller() for _ in range(job["callers"])))
    loop, threads = asyncio.get_running_loop(), ThreadPoolExecutor(job["callers"])
    for seconds in map(float, sys.stdin):
        runs.clear()
        latencies: list[float] = []
        began, cpu = time.perf_counter(), time.process_time()
        calls = [call_until(began + seconds, keys, latencies) for keys in callers]
        await asyncio.gather(*(loop.run_in_executor(threads, asyncio.run, caller) if job["threads"] else caller for caller in calls))
        took = {"seconds": time.perf_counter() - began, "cpuSeconds": time.process_time() - cpu}
        if runs:
            await call(runs[-1])  # read back
        if len(runs) != (0 if job["replayed"] else len(latencies)):
            sys.exit(f"the work ran {len(runs)} times in {len(latencies)} calls")
        print(json.dumps({**took, "latenciesMs": latencies}), flush=True)


asyncio.run(main())
