"""Makes many calls at once with few open files: python3 burst.py asyncio|threads CALLS [alone]

It needs a cluster at ONCED_ENDPOINTS, and fails unless each call runs once and is committed."""

import asyncio
import resource
import secrets
import sys
import tempfile
import threading

from onced import AsyncOnced, Onced

kind, calls = sys.argv[1], int(sys.argv[2])
options = {"batch": "alone" not in sys.argv, "budget": 120, "try_timeout": 60, "settle_timeout": 120}  # for a busy machine
rules = {"key": secrets.token_hex(8) + ":{n}", "lease": "10m"}
ledger = tempfile.NamedTemporaryFile("r")
resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))


def append_to_ledger(n):
    with open(ledger.name, "a") as file:
        file.write(f"{n}\n")
    return n


async def run_burst_with_asyncio():
    async with AsyncOnced(**options) as client:
        guarded = client.once(**rules)(append_to_ledger)
        return [await asyncio.gather(*map(guarded, range(calls))) for _ in ("first", "replay")]


def run_burst_with_threads():
    rounds, barrier, ledger_lock = [[None] * calls, [None] * calls], threading.Barrier(calls), threading.Lock()

    def call_in_each_round(n):
        for results in rounds:
            barrier.wait()
            try:
                results[n] = guarded(n)
            except Exception as e:
                results[n] = e

    def append_to_ledger_locked(n):
        with ledger_lock:
            return append_to_ledger(n)

    threading.stack_size(256 << 10)
    with Onced(**options) as client:
        guarded = client.once(**rules)(append_to_ledger_locked)
        threads = [threading.Thread(target=call_in_each_round, args=(n,)) for n in range(calls)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    return rounds


for results in asyncio.run(run_burst_with_asyncio()) if kind == "asyncio" else run_burst_with_threads():
    wrong = [result for n, result in enumerate(results) if result != n]
    assert not wrong, f"{len(wrong)} calls failed, such as {wrong[0]!r}"
assert sorted(map(int, ledger)) == list(range(calls)), "a call did not run exactly once"
