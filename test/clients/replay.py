"""Reads the steps of replay_test.go, and prints what became of each."""

from __future__ import annotations

import dataclasses
import json
import sys
from typing import Any

from onced import Error, Failed, NotStarted, Onced, attempt


@dataclasses.dataclass
class Order:
    id: str
    amount: float
    items: tuple[str, ...]
    note: str | None
    paid: bool


VALUES = {
    "nothing": None,
    "numbers": [0, 1.0, -10, 0.1, 0.1 + 0.2, 1e-6, 1e-7, 1e20, 1e21, 2e23, 5e-324, sys.float_info.max, 2**53 - 1],
    "long": 2**53 + 1,
    "text": '\x00\x1f\x7f"\\/<>&\b\t\n é e\u0301 \u2028 😀 \ufeff\uffff',
    "names": {"\uff61": 1, "😀": 2, "": 3, "a": 4, "B": 5, "10": 6, "9": 7},
    "order": Order("7001", 10.5, ("b", "a"), None, True),
    "long-request": 2**53 + 1,
    "zero-request": -0.0,
    "set-request": {9, 10, "a"},
    "bytes-request": bytes(range(10)),
}

client = Onced()


def take(key: str, value: str, work: str) -> dict[str, Any]:
    report: dict[str, Any] = {}
    result = "done" if value.endswith("-request") else VALUES[value]

    def request() -> Order:  # as the only declared class, Order is the same request as its fields in the other languages
        return VALUES[value]

    @client.once(key=lambda: key, operation="replay", request=request, redrive_for="1h")
    def guarded() -> object:
        report["effectId"] = attempt().effect_id
        if work == "return":
            return result
        raise {"fail": Failed("declined", result), "release": NotStarted(), "break": TimeoutError()}[work]

    try:
        report["ending"] = {"value": guarded()}
    except Failed as e:
        report["ending"] = {"failed": e.code, "response": e.response}
    except Error as e:
        report["ending"] = {"error": e.code}
    return report


print(json.dumps([take(**step) for step in json.load(sys.stdin.buffer)], default=dataclasses.asdict))
