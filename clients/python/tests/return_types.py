"""The static types of wrapped functions. mypy checks this file; nothing runs it."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Callable, Coroutine, Dict, List, Optional, TypedDict, assert_type
from uuid import UUID

from onced import AsyncOnced, Onced


@dataclass
class Receipt:
    id: str


class ReceiptDict(TypedDict):
    id: str


def build_receipt(fields: Any) -> Receipt:
    return Receipt(**fields)


def check_blocking_return_types(client: Onced, a: Callable[[], Dict[str, Decimal]], b: Callable[[], UUID], c: Callable[[], List[Receipt]],
                                d: Callable[[], Optional[Receipt]], e: Callable[[], ReceiptDict], f: Callable[[], Dict[str, Any]]) -> None:
    once = client.once(key="{id}", ttl="1h")
    assert_type(once(a)(), Dict[str, Decimal])
    assert_type(once(b)(), str)
    assert_type(once(c)(), List[Dict[str, Any]])
    assert_type(once(d)(), Optional[Dict[str, Any]])
    assert_type(once(e)(), ReceiptDict)
    assert_type(client.tx(None, key="{id}", returns=build_receipt)(f)(), Receipt)
    print(once(f)()["id"])
    once(a)(7)  # type: ignore[call-arg]

    class PaymentService:
        @once
        def pay(self, id: str) -> int:
            return 1

    assert_type(PaymentService().pay("7"), int)
    assert_type(list(map(PaymentService().pay, "7")), List[int])


async def check_async_return_types(client: AsyncOnced, charge: Callable[[str], Coroutine[None, None, Receipt]]) -> None:
    assert_type(await client.once(key="{id}")(charge)("7"), Dict[str, Any])
    assert_type(await client.once(key="{id}", returns=build_receipt)(charge)("7"), Receipt)

    @client.once(key="{id}")
    async def refund(id: str, reason: Any) -> Receipt:
        return Receipt(id)

    print((await refund("7", None))["id"])
