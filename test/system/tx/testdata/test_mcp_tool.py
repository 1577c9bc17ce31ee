"""Tests the recipe mcp_tool.py with the client of the MCP SDK."""

import asyncio
import contextlib
import io
import pathlib
import re
import sys
import unittest
from unittest import mock

import mcp
import onced
import oncedtest

sys.path.append(str(pathlib.Path(__file__).parents[4] / "clients" / "recipes"))
from mcp_tool import refund_server  # noqa: E402


class Tool(unittest.IsolatedAsyncioTestCase):
    async def test_a_cancelled_call_is_finished_once(self):
        runs, began, go_on = [], asyncio.Event(), asyncio.Event()

        async def pay_back(order, cents):
            runs.append(order)
            began.set()
            await go_on.wait()
            return "re_1"

        async with oncedtest.Cluster().async_client() as client, mcp.Client(refund_server(client, pay_back, "")) as host:
            call = asyncio.create_task(host.call_tool("refund", {"order_id": "7", "cents": 900}))
            await began.wait()
            call.cancel()
            await asyncio.wait([call])
            await host.list_tools()  # the server has seen the cancellation
            go_on.set()
            told = await host.call_tool("refund", {"order_id": "7", "cents": 900})
        self.assertEqual((told.is_error, told.content[0].text, runs), (False, "The order is refunded. The receipt is re_1.", ["7"]))

    async def test_errors_tell_the_model_what_to_do(self):
        faults = {"1": onced.Failed("too_late"), "2": onced.NotStarted(), "3": TimeoutError("secret")}

        async def pay_back(order, cents):
            raise faults[order]

        async with oncedtest.Cluster().async_client() as client, mcp.Client(refund_server(client, pay_back, "")) as host:
            for order, cents, advice in (
                ("1", 900, r"too_late\)\. Do not try again"), ("1", 901, "another amount"), ("2", 900, "again later"),
                ("3", 900, "may or may not"), ("3", 900, "may or may not"),
            ):
                told = await host.call_tool("refund", {"order_id": order, "cents": cents})
                self.assertTrue(told.is_error)
                self.assertRegex(told.content[0].text, advice)
                self.assertNotIn("secret", told.content[0].text)


class Page(unittest.TestCase):
    def test_the_example_prints_what_the_page_shows(self):
        page = (pathlib.Path(__file__).parents[4] / "docs/code/agent-tools.md").read_text(encoding="utf-8")
        blocks, printed = dict(re.findall(r"^```(\w+)\n(.*?)^```$", page, re.M | re.S)), io.StringIO()
        with mock.patch("onced.AsyncOnced", oncedtest.Cluster().async_client), contextlib.redirect_stdout(printed):
            exec(blocks["python"], {})
        self.assertEqual(printed.getvalue(), blocks["text"])


if __name__ == "__main__":
    unittest.main()
