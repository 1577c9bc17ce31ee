"""Measures what requests cost the client, with a cluster in memory: python3 bench.py [CALLS]

To compare two versions, run it with each one's clients/python in PYTHONPATH."""

import asyncio
import contextlib
import dataclasses
import statistics
import sys
import time
from decimal import Decimal
from typing import List, Optional

import oncedtest
import pydantic
from onced import Conflict

CALLS = int(sys.argv[1]) if len(sys.argv) > 1 else 2000
OPTIONAL = [f"option{n}" for n in range(10)]

Line = dataclasses.make_dataclass("Line", [("sku", str), ("price", Decimal), *((name, Optional[str], None) for name in OPTIONAL)])
ModelLine = pydantic.create_model("ModelLine", sku=(str, ...), price=(Decimal, ...), **{name: (Optional[str], None) for name in OPTIONAL})
Order = pydantic.create_model("Order", lines=(List[ModelLine], ...))
Payment = dataclasses.make_dataclass("Payment", [("account", str), ("cents", int)])


def lines(kind, count, price):
    return [kind(sku=f"sku-{n}", price=Decimal(price)) for n in range(count)]


REQUESTS = {
    "a dict": lambda price: {"account": "DE01", "cents": price},
    "a dataclass": lambda price: Payment("DE01", price),
    "a model with 1 line": lambda price: Order(lines=lines(ModelLine, 1, price)),
    "100 dataclasses": lambda price: lines(Line, 100, price),
    "a model with 100 lines": lambda price: Order(lines=lines(ModelLine, 100, price)),
}


async def longest_turn(call):
    """Returns the most processor time that passed between two turns of another task."""
    task, longest = asyncio.ensure_future(call), 0.0
    while not task.done():
        before = time.thread_time()
        await asyncio.sleep(0)
        longest = max(longest, time.thread_time() - before)
    with contextlib.suppress(Conflict):
        await task
        sys.exit("another request got no conflict")
    return longest


async def main():
    print(f"{'request':24}{'a call, µs':>12}{'a conflict holds the loop, ms':>32}")
    for name, make in REQUESTS.items():
        async with oncedtest.Cluster().async_client() as client:
            place, request = client.once(key="order-{n:09}", operation="place")(lambda n, order: n), make(10)
            calls = max(CALLS // 20, 1) if "100" in name else CALLS
            await place(calls, request)
            times = []
            for n in range(calls):
                began = time.thread_time()
                await place(n, request)
                times.append(time.thread_time() - began)
            each = statistics.median(times)
            print(f"{name:24}{1e6 * each:12.0f}{1e3 * await longest_turn(place(0, make(11))):32.1f}")


asyncio.run(main())
