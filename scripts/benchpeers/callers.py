"""The benchmark's callers in Python. languages.go describes the argument and the output."""

from __future__ import annotations

import asyncio
import itertools
import json
import secrets
import sys
import time
from collections.abc import Iterator

from onced import AsyncOnced, Onced

job = json.loads(sys.argv[1])
runs: list[str] = []


def fresh_key() -> str:
    return "order:" + secrets.token_hex(17)


def work(key: str) -> str:
    runs.append(key)
    return f"{key}{job['padding']}"


async def async_work(key: str) -> str:
    return work(key)


blocking = Onced().once(key="{key}")(work)
awaiting = AsyncOnced().once(key="{key}")(async_work)


async def call(key: str) -> None:
    got = blocking(key) if job["callers"] == 1 else await awaiting(key)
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
    for seconds in job["phases"]:
        runs.clear()
        latencies: list[float] = []
        began, cpu = time.perf_counter(), time.process_time()
        await asyncio.gather(*(call_until(began + seconds, keys, latencies) for keys in callers))
        took = {"seconds": time.perf_counter() - began, "cpuSeconds": time.process_time() - cpu}
        print(json.dumps({**took, "latenciesMs": latencies}), flush=True)
        if runs:
            await call(runs[-1])  # read back
        if len(runs) != (0 if job["replayed"] else len(latencies)):
            sys.exit(f"the work ran {len(runs)} times in {len(latencies)} calls")


asyncio.run(main())
