"""Numbers in JSON that a float would round, such as an amount with 18 decimals that another language has recorded."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any

from ._values import Verbatim, json_bytes

_DIGITS_THAT_FIT, _DIGITS_OF_A_FLOAT = 15, 17


class LongNumber(float):
    """The nearest float, with the text that it was read from."""

    _text: str

    def exact(self) -> Decimal:
        return Decimal(self._text)


def _parse_number(text: str) -> float:
    number = float(text)
    if len(text) <= _DIGITS_THAT_FIT and "e" not in text.lower() or repr(number) == text:
        return number
    significant = text.lower().partition("e")[0].replace(".", "").strip("-0")
    # Languages print the same float with different numbers of digits.
    if not significant or len(significant) <= _DIGITS_OF_A_FLOAT and f"{abs(number):.{len(significant) - 1}e}".replace(".", "").startswith(significant + "e"):
        return number
    long = LongNumber(number)
    long._text = text
    return long


_decode = json.JSONDecoder(parse_float=_parse_number).decode


def parse_json(data: bytes | str) -> Any:
    """Is json.loads, with a LongNumber in place of each float that has lost digits."""
    return _decode(data if isinstance(data, str) else data.decode(json.detect_encoding(data), "surrogatepass"))


def exact_json(value: Any) -> Verbatim:
    """Is json_bytes, with all the digits of each LongNumber."""
    if isinstance(value, LongNumber):
        return Verbatim(value._text.encode())
    if isinstance(value, dict):
        return Verbatim(b"{%s}" % b",".join(json_bytes(name) + b":" + exact_json(item) for name, item in value.items()))
    if isinstance(value, list):
        return Verbatim(b"[%s]" % b",".join(map(exact_json, value)))
    return Verbatim(json_bytes(value))
