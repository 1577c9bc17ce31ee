"""A tool for an AI agent that refunds an order once, however often the model or its host calls it.
It is written for version 2 of the package mcp."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable

from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from onced import AsyncOnced, Conflict, Error
from sorting import AGAIN, DONE, FAILED, sort

# A model acts on what an error says. After a bare "error" it tries again with other arguments.
ADVICE = {
    FAILED: "The refund was declined for good ({code}). Do not try again. Tell the user.",
    AGAIN: "The refund is not complete yet ({code}). Call this tool again later, with the same arguments.",
}
CONFLICT = "A refund of another amount was already requested for this order. Do not try again. Tell the user."
UNKNOWN = "The refund may or may not have been made ({code}). Do not try again, with any arguments. Tell the user that support has to check it."


def refund_server(client: AsyncOnced, pay_back: Callable[[str, int], Awaitable[str]], name: str) -> MCPServer:
    """pay_back makes the refund, and returns its receipt.

    name: is part of the keys, so that no other tool passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again. One that has
        run without a name keeps its keys with "".
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")
    server = MCPServer("shop")
    running: set[asyncio.Task[str]] = set()  # the event loop does not keep tasks alive

    # The key comes from the order. A key that the model makes up would be new at each try.
    @client.once(key=f"tool:{name}:{{order_id}}" if name else "refund:{order_id}", operation="refund", wait="30s")
    async def once(order_id: str, cents: int) -> str:
        return await pay_back(order_id, cents)

    async def in_words(order_id: str, cents: int) -> str:
        try:
            return f"The order is refunded. The receipt is {await once(order_id, cents)}."
        except Conflict as e:
            raise ToolError(CONFLICT) from e
        except Error as e:
            if sort(e) == DONE:
                return "The order was already refunded."
            raise ToolError(ADVICE.get(sort(e), UNKNOWN).format(code=e.code)) from e

    @server.tool()
    async def refund(order_id: str, cents: int) -> str:
        """Refunds an order. Each order can be refunded once, so repeating a call is safe."""
        # The SDK cancels a tool when its caller times out or leaves. Without the shield that would
        # stop the refund halfway, and leave its key uncertain.
        task = asyncio.create_task(in_words(order_id, cents))
        running.add(task)
        task.add_done_callback(running.discard)
        return await asyncio.shield(task)

    return server
