"""What the options of a guard do: its paths (G1), and its key header (G3, G12)."""

from __future__ import annotations

from typing import Any

from harness.check import check
from harness.expect import equal, eventually, fresh, replays, require
from harness.trial import Trial


def keyed(t: Trial, **request: Any) -> dict[str, Any]:
    return {"key": None, "headers": {"X-Order-Key": t.key}, **request}


def logged(t: Trial, words: str) -> int:
    return sum(words.lower() in line.lower() for line in t.service.process.log().splitlines())


@check("G1", {path: path for path in ("/bare/orders/7:capture", "/bare/v2/7.json", "/bare/items/7/pay")}, setup="options")
def placeholder(t: Trial, path: str) -> None:
    first, again = fresh(t.send(**keyed(t, path=path))), t.send(**keyed(t, path=path))
    t.ran(1)
    replays(again, first)
    fresh(t.send(**keyed(t, path="/bare/orders/7:cancel")))


@check("G3", setup="options")
def key_in_the_named_header(t: Trial) -> None:
    first, again = fresh(t.send(**keyed(t, key="another-1"))), t.send(**keyed(t, key="another-2"))
    t.ran(1)
    replays(again, first)
    t.becomes("committed")


@check("G12", {name: name for name in ("X-Idempotency-Key", "PayPal-Request-Id")}, setup="options")
def warns_of_a_key_in(t: Trial, header: str) -> None:
    for _ in range(3):
        fresh(t.send(key=None, headers={header: t.key, "X-Request-Id": t.id}))
    t.ran(3)
    eventually(lambda: logged(t, header), f"no warning names {header}", 2)
    equal("warnings", (logged(t, header), logged(t, "X-Request-Id")), (1, 0))
    require(not logged(t, t.key), "the log shows the key")
