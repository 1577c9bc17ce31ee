"""Does the steps of an order in turn, each once. If the program dies between two steps, a retry
within 24 hours does the rest. A step that is itself uncertain stops the order until its key is
resolved."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Mapping

from onced import Failed, Onced


def fulfilment(client: Onced, steps: Mapping[str, Callable[[str], object]], name: str = "") -> Callable[[str], None]:
    """The names of the steps are part of their keys, so they must never change.

    name: is part of the keys, so that no other workflow passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again.
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")
    if not name:
        logging.getLogger(__name__).warning("this workflow has no name: it skips what another without a name has done. Give each new one a name, but none that has run")
    order_prefix, step_prefix = (f"workflow:{name}", f"workflow-step:{name}") if name else ("fulfil", "step")

    def do_step(name: str, step: Callable[[str], object], order: str) -> None:
        # The ttl must outlast the order's window, or a retry could not replay the step.
        @client.once(key=step_prefix + ":{name}:{order}", operation=name, request=lambda name, order: order, ttl="72h")
        def once(name: str, order: str) -> None:
            step(order)

        once(name, order)

    # A retry runs this function again, so it must have no effect of its own.
    @client.once(key=order_prefix + ":{order}", request=lambda order: order, redrive_for="24h")
    def fulfil(order: str) -> None:
        try:
            for name, step in steps.items():
                do_step(name, step, order)
        except Failed as failed:  # it is recorded, so every attempt would meet it
            raise Failed(failed.code, failed.response, all_attempts=True) from failed

    return fulfil
