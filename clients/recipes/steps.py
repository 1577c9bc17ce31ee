"""Does the steps of an order in turn, each once. If the program dies between two steps, a retry
within 7 days does the rest. A step that is itself uncertain stops the order until its key is
resolved. Copy sorting.py with this file.

After the 7 days the order needs an operator. The verdict not_applied on the order opens a new window
at the next retry, so it is safe only if the record of each finished step outlasts that window.
Otherwise do the remaining steps by hand, and resolve the order as committed."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from onced import Error, Failed, Onced
from sorting import DONE, FAILED, sort

WINDOW = "168h"  # for how long a retry goes on with an order
TTL = "336h"  # must be longer than WINDOW, or a retry could repeat a step that the cluster has forgotten


def fulfilment(client: Onced, steps: Mapping[str, Callable[[str], object]], name: str) -> Callable[[str], None]:
    """The names of the steps are part of their keys, so they must never change.

    name: is part of the keys, so that no other workflow passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again. One that has
        run without a name keeps its keys with "".
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")
    order_prefix, step_prefix = (f"workflow:{name}", f"workflow-step:{name}") if name else ("fulfil", "step")

    def do_step(name: str, step: Callable[[str], object], order: str) -> None:
        @client.once(key=step_prefix + ":{name}:{order}", operation=name, request=lambda name, order: order, ttl=TTL)
        def once(name: str, order: str) -> None:
            step(order)

        _by_verdict(lambda: once(name, order))

    # A retry runs this function again, so it must have no effect of its own.
    # With the ttl of its steps, the record of an order outlasts theirs.
    @client.once(key=order_prefix + ":{order}", request=lambda order: order, redrive_for=WINDOW, ttl=TTL)
    def fulfil(order: str) -> None:
        try:
            for name, step in steps.items():
                do_step(name, step, order)
        except Failed as failed:  # it is recorded, so every attempt would meet it
            raise Failed(failed.code, failed.response, all_attempts=True) from failed

    return lambda order: _by_verdict(lambda: fulfil(order))


def _by_verdict(call: Callable[[], object]) -> None:
    """Makes a guarded call. Its verdict counts, also if the response is missing or has expired."""
    try:
        call()
    except Failed:
        raise
    except Error as e:
        if sort(e) == FAILED:
            raise Failed(replayed=True) from e
        if sort(e) != DONE:
            raise
