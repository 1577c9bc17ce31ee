"""Cancelled callers leave no key claimed. It needs a cluster at ONCED_ENDPOINTS."""

import asyncio
import os
import secrets
import socket
import subprocess
import sys
import unittest

from onced import AsyncOnced, Onced, Refused, Unavailable

NODE = os.environ["ONCED_ENDPOINTS"].split(",")[0]

INTERRUPTED_PROGRAM = """
import atexit, os, sys, onced
atexit.register(os._exit, 1)
onced._hold._DOUBT_PATIENCE = 60
client = onced.Onced(discovery=False)
send = client._transport.send
async def interrupted(*call):
    client._transport.send = send
    await send(*call)
    raise KeyboardInterrupt
client._transport.send = interrupted
client.once(key=sys.argv[1])(lambda: 7)()
"""


def key_status_or_error_code(client, key):
    try:
        return client.get(key)["status"]
    except Refused as e:
        return e.code


class CancelledCallers(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.reader = Onced()
        self.addCleanup(self.reader.close)

    async def test_cancelling_256_callers_leaves_no_key_claimed(self):
        client = AsyncOnced(budget=60, try_timeout=60)
        for after in 1, 2, 16, 64, 200:
            await self.check_cancelling_all_callers(client, after)

    async def check_cancelling_all_callers(self, client, after):
        keys, ran = [secrets.token_hex(8) for _ in range(256)], []

        @client.once(key="{key}", lease="10m")
        async def work(key):
            ran.append(key)
            if len(ran) == after:
                for task in tasks:
                    task.cancel()

        tasks = [asyncio.ensure_future(work(key)) for key in keys]
        await asyncio.wait(tasks)
        await client.close()
        self.assertEqual(len(ran), after)
        for key in keys:
            self.assertIn(key_status_or_error_code(self.reader, key), ["committed"] if key in ran else ["released", "idempotency_not_found"])

    async def test_close_waits_for_a_caller_who_was_just_cancelled(self):
        client, key, granted = AsyncOnced(discovery=False), secrets.token_hex(8), asyncio.Event()
        send = client._transport.send

        async def send_and_hang(*call):
            client._transport.send = send
            await send(*call)
            granted.set()
            await asyncio.Event().wait()

        client._transport.send = send_and_hang
        task = asyncio.ensure_future(client.once(key=key)(self.fail)())
        await granted.wait()
        task.cancel()
        await client.close()
        self.assertEqual(key_status_or_error_code(self.reader, key), "released")

    async def test_a_call_cancelled_while_connecting_sends_nothing_and_the_client_switches_nodes(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            client, key = AsyncOnced(f"127.0.0.1:{silent.getsockname()[1]}", NODE), secrets.token_hex(8)
            task = asyncio.ensure_future(client.once(key=key)(self.fail)())
            await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            await client.close()
        self.assertEqual((key_status_or_error_code(self.reader, key), client._cluster.nodes._first), ("idempotency_not_found", NODE))

    async def test_a_silent_node_is_not_waited_for(self):
        with socket.create_server(("127.0.0.1", 0)) as silent, self.assertRaises(Unavailable):
            await asyncio.wait_for(AsyncOnced(f"127.0.0.1:{silent.getsockname()[1]}", budget=0.2).get("some-key"), 60)

    async def test_ctrl_c_releases_the_key_before_the_program_ends(self):
        key = secrets.token_hex(8)
        ended = await asyncio.to_thread(subprocess.run, [sys.executable, "-c", INTERRUPTED_PROGRAM, key], capture_output=True)
        self.assertIn(b"KeyboardInterrupt", ended.stderr)
        self.assertEqual(key_status_or_error_code(self.reader, key), "released")


if __name__ == "__main__":
    unittest.main()
