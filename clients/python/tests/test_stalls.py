"""A node that stands still gets few connections. It needs a cluster at ONCED_ENDPOINTS."""

import asyncio
import concurrent.futures
import contextlib
import logging
import os
import secrets
import select
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
from unittest import mock
from urllib.parse import urlsplit

from onced import AsyncOnced, Onced, Refused, Unavailable
from onced._http import Answer
from onced._world import Threads as Blocking
from onced._world import run
from support import TIMEOUT, eventually, eventually_async

NODE = urlsplit(os.environ["ONCED_ENDPOINTS"].split(",")[0])
logging.getLogger("onced").addHandler(logging.NullHandler())


class StallingProxy:
    """A proxy for the node that counts connections. It holds the requests that contain stalls, until that is None."""

    def __init__(self):
        self.connections, self.held, self.stalls = [], [], b""
        self._listener, self._changed = socket.create_server(("127.0.0.1", 0), backlog=1024), threading.Condition()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def stop_stalling(self):
        with self._changed:
            self.stalls = None
            self._changed.notify_all()

    def close(self):
        for each in self._listener, *self.connections:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()
        self.stop_stalling()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                self.connections.append(self._listener.accept()[0])
                threading.Thread(target=self._forward_requests, args=self.connections[-1:], daemon=True).start()

    def _forward_requests(self, caller):
        with contextlib.suppress(OSError), socket.create_connection((NODE.hostname, NODE.port)) as node:
            threading.Thread(target=self._forward_responses, args=(node, caller), daemon=True).start()
            while data := caller.recv(1 << 16):
                with self._changed:
                    if self.stalls is not None and self.stalls in data:
                        self.held.append(data)
                        self._changed.wait_for(lambda: self.stalls is None)
                node.sendall(data)
            node.shutdown(socket.SHUT_RDWR)

    def _forward_responses(self, node, caller):
        with contextlib.suppress(OSError):
            while data := node.recv(1 << 16):
                caller.sendall(data)


class AsyncioStalls(unittest.IsolatedAsyncioTestCase):
    kind = AsyncOnced

    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.proxy, self.threads, self.runs = StallingProxy(), concurrent.futures.ThreadPoolExecutor(64), []
        self.addCleanup(self.threads.shutdown)
        self.addCleanup(self.proxy.close)

    def use_client(self, scheme="http", **options):
        self.client = self.kind(f"{scheme}://{self.proxy.address}", **{"discovery": False, "budget": TIMEOUT, "settle_timeout": TIMEOUT, **options})
        self.addAsyncCleanup(self.close)

    async def close(self):
        self.proxy.stop_stalling()
        await self.run_in_background(self.client.close)

    def run_in_background(self, function, *args):
        if self.kind is AsyncOnced:
            return asyncio.ensure_future(function(*args))
        return asyncio.wrap_future(self.threads.submit(function, *args))

    def start_call(self, key=None, **options):
        key = key or secrets.token_hex(8)
        return self.run_in_background(self.client.once(key="{key}", operation="pay", **{"lease": "10m", **options})(self.work), key)

    def work(self, key):
        self.runs.append(key)

    async def test_calls_that_wait_share_requests(self):
        self.use_client(try_timeout=TIMEOUT)
        calls, began = [], time.monotonic()
        for _ in range(60):
            calls.append(self.start_call())
            await asyncio.sleep(0.015)  # the rate of the load
        self.assertLessEqual(len(self.proxy.connections), 1 + (time.monotonic() - began) / 0.64)
        self.proxy.stop_stalling()
        await asyncio.gather(*calls)
        self.assertEqual((len(self.runs), len(set(self.runs))), (60, 60))

    @mock.patch.multiple("onced._pool", _DRAIN_TIMEOUT=TIMEOUT, _STALLED_CONNECT_INTERVAL=TIMEOUT)
    async def test_a_timeout_costs_no_connection(self):
        self.use_client(try_timeout=0.05, budget=0.1)
        for _ in range(12):
            with self.assertRaises(Unavailable):
                await self.run_in_background(self.client.get, "order-0001")
        await eventually_async(lambda: len(self.proxy.held) >= 2)
        self.assertEqual(len(self.proxy.connections), 2)
        self.proxy.stop_stalling()
        self.client._cluster.budget = self.client._cluster.nodes._try_timeout = TIMEOUT
        key = secrets.token_hex(8)
        with self.assertRaisesRegex(Refused, "not_found"):
            await self.run_in_background(self.client.get, key)
        await self.start_call(key)  # it does not get a response that was meant for an earlier request
        self.assertEqual(self.runs, [key])
        self.assertLessEqual(len(self.proxy.connections), 3)

    @mock.patch.multiple("onced._pool", _DRAIN_TIMEOUT=TIMEOUT, _STALLED_CONNECT_INTERVAL=0.1)
    async def test_connections_that_never_respond_are_replaced(self):
        self.use_client(try_timeout=0.5)
        call = self.run_in_background(self.client.get, secrets.token_hex(8))
        await eventually_async(lambda: len(self.proxy.held) >= 3)
        self.proxy.stalls = b"no request has this"
        with self.assertRaisesRegex(Refused, "not_found"):
            await call

    @mock.patch("onced._pool._MIN_CONNECT_TIMEOUT", TIMEOUT)
    @mock.patch("onced._world._CONNECT", TIMEOUT)
    async def test_handshakes_are_few_and_outlive_their_tries(self):
        self.use_client("https", try_timeout=0.05, budget=0.3, batch=False)
        errors = await asyncio.gather(*(self.start_call() for _ in range(40)), return_exceptions=True)
        self.assertEqual({(type(error), error.applied) for error in errors}, {(Unavailable, "no")})
        await eventually_async(lambda: len(self.proxy.held) >= 2)
        self.assertEqual(len(self.proxy.connections), 2)

    async def test_outcomes_and_renewals_pass_claims_and_duplicates_that_are_stuck(self):
        def work_until_others_are_stuck():
            began.set()
            stuck.wait(TIMEOUT)
            return "paid"

        self.use_client(try_timeout=TIMEOUT, batch=False)
        began, stuck, key, self.proxy.stalls = threading.Event(), threading.Event(), secrets.token_hex(8), None
        work = (lambda key: asyncio.to_thread(work_until_others_are_stuck)) if self.kind is AsyncOnced else (lambda key: work_until_others_are_stuck())
        holder = self.run_in_background(self.client.once(key="{key}", operation="pay", lease="1s")(work), key)
        await eventually_async(began.is_set)
        self.proxy.stalls = b"/reserve "
        calls = [*(self.start_call() for _ in range(28)), *(self.start_call(key, wait=TIMEOUT) for _ in range(34))]
        await eventually_async(lambda: len(self.proxy.held) >= 24 + 32)
        version = (await self.run_in_background(self.client.get, key))["leaseExpiresAt"]
        while (await self.run_in_background(self.client.get, key))["leaseExpiresAt"] == version:
            await asyncio.sleep(0.01)
        stuck.set()
        self.assertEqual(await holder, "paid")
        self.assertEqual(len(self.proxy.held), 24 + 32)
        self.proxy.stop_stalling()
        self.assertEqual((await asyncio.gather(*calls))[28:], ["paid"] * 34)


class Threads(AsyncioStalls):
    kind = Onced


class TLSSessionTickets(unittest.TestCase):
    @mock.patch("onced._world._CONNECT", TIMEOUT)
    def test_a_new_connection_stays_usable_when_its_session_tickets_arrive(self):
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=node",
                            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "crt"], cwd=folder, check=True, capture_output=True)
            server.load_cert_chain(folder + "/crt", folder + "/key")
            trust = ssl.create_default_context(cafile=folder + "/crt")
        for spoil in lambda peer: peer.close(), lambda peer: peer.sendall(b"HTTP/1.1 408 Request Timeout"):
            with socket.create_server(("127.0.0.1", 0)) as node, concurrent.futures.ThreadPoolExecutor(1) as thread:
                accepted = thread.submit(lambda node=node: server.wrap_socket(node.accept()[0], server_side=True))
                stream = run(Blocking().connect(*node.getsockname(), trust, time.monotonic() + TIMEOUT))
                with accepted.result() as peer, contextlib.closing(stream):
                    self.assertTrue(select.select([stream._sock], [], [], TIMEOUT)[0])
                    self.assertTrue(stream.usable())
                    spoil(peer)
                    eventually(lambda stream=stream: not stream.usable())


class Overload(unittest.IsolatedAsyncioTestCase):
    async def test_a_batch_is_split_only_if_its_size_is_the_cause(self):
        asyncio.get_running_loop().set_debug(False)
        self.assertLess(await self.count_single_reserves_after_overload("the queue is full"), 25)
        self.assertGreater(await self.count_single_reserves_after_overload("this node is handling too many large requests"), 25)

    async def count_single_reserves_after_overload(self, detail):
        async def refuse_first_batch(*request):
            paths.append(request[2].rpartition("/")[2].partition("?")[0])
            if paths.count("batch") != 1 or paths[-1] != "batch":
                return await send(*request)
            body = f'{{"status":503,"code":"overloaded","detail":"{detail}","applied":"no"}}'
            return Answer(503, {"Onced-Node": "n1"}, body.encode(), time.monotonic())

        paths = []
        async with AsyncOnced(NODE.geturl(), discovery=False, budget=TIMEOUT, try_timeout=TIMEOUT) as client:
            send, client._transport.send = client._transport.send, refuse_first_batch
            with mock.patch("onced._nodes.random.uniform", return_value=0):
                await asyncio.gather(*(client.once(key=secrets.token_hex(8), lease="10m")(lambda: 1)() for _ in range(50)))
        return paths.count("reserve")


if __name__ == "__main__":
    unittest.main()
