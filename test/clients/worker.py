"""Takes part in the race for keys: python3 worker.py [async] BANK KEYS AT_ONCE"""

import asyncio
import concurrent.futures
import http.client
import json
import sys
import threading
from urllib.parse import urlsplit

from onced import AsyncOnced, Error, Failed, InFlight, NotStarted, Onced, Unavailable
from onced.canonical import canonical

bank, keys, at_once = urlsplit(sys.argv[-3]), int(sys.argv[-2]), int(sys.argv[-1])
local = threading.local()


def effect(n):
    if not hasattr(local, "bank"):
        local.bank = http.client.HTTPConnection(bank.hostname, bank.port, timeout=60)
    local.bank.request("POST", f"/{n}")
    told = json.loads(local.bank.getresponse().read())
    if "failed" in told:
        raise Failed(told["failed"], told["response"])
    if "notStarted" in told:
        raise NotStarted()
    if "broke" in told:
        raise RuntimeError("broke")
    return told["value"]


options = dict(key="race-{n:05}", operation="race", wait="60s")


def ending(error):
    """Returns how a call ended, or None if nothing ran and the call must be repeated."""
    if isinstance(error, (NotStarted, Unavailable, InFlight)):
        return None
    if isinstance(error, Failed):
        return {"failed": error.code, "response": error.response}
    return {"error": error.code}


def say(n, told):
    sys.stdout.write(f"{n} {canonical(told)}\n")


def race(client, n):
    @client.once(**options)
    def once(n, to):
        return effect(n)

    told = None
    while told is None:
        try:
            told = {"value": once(n, "Zoé")}
        except Error as e:
            told = ending(e)
    say(n, told)


async def race_async(client, numbers):
    loop = asyncio.get_running_loop()

    @client.once(**options)
    async def once(n, to):
        return await loop.run_in_executor(None, effect, n)

    for n in numbers:
        told = None
        while told is None:
            try:
                told = {"value": await once(n, "Zoé")}
            except Error as e:
                told = ending(e)
        say(n, told)


async def main_async():
    numbers = iter(range(keys))
    async with AsyncOnced() as client:
        await asyncio.gather(*(race_async(client, numbers) for _ in range(at_once)))


if "async" in sys.argv:
    asyncio.run(main_async())
else:
    client = Onced()
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        for done in [pool.submit(race, client, n) for n in range(keys)]:
            done.result()
