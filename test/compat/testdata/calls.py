"""A program of 946f7a5. It prints "ran" for each effect, and what each call gave."""

import asyncio
import dataclasses
import os

from onced import AsyncOnced, Conflict, Failed, NotStarted, Onced, Refused, Uncertain

client = Onced()
RUN = os.environ["RUN"]


@dataclasses.dataclass
class Order:
    id: str
    amount: float
    items: tuple


@client.once(key=RUN + ":{name}")
def charge(name, order: Order | str | None = None, currency="€"):
    if name == "released":
        raise NotStarted()
    print("ran")
    if name == "failed":
        raise Failed("declined", {"reason": "limit"})
    if name in ("uncertain", "found"):
        raise TimeoutError()
    return {"amount": 10.5, "items": [1, "é", None]}


def show(name, order=None):
    try:
        print(name, charge(name, order))
    except Failed as e:
        print(name, e.code, e.response)
    except Uncertain as e:
        if name != "found":
            return print(name, client.get(f"{RUN}:{name}")["status"])
        client.commit(f"{RUN}:{name}", e.token, "in the statement")
        show(name)
    except (Conflict, NotStarted, Refused) as e:
        print(name, type(e).__name__)


async def refund_once():
    @AsyncOnced().once(key=RUN + ":async")
    async def refund(amount):
        print("ran")
        return amount

    print("async", await refund(7))


show("committed", Order("7001", 10.0, (1, {"b": None, "a": True})))
show("committed", "another order")
client.cancel(RUN + ":cancelled", "withdrawn")
for case in ("failed", "uncertain", "found", "released", "cancelled"):
    show(case)
asyncio.run(refund_once())
