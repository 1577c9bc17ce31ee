"""Tests of the Python client with a real cluster, at ONCED_ENDPOINTS."""

import asyncio
import dataclasses
import http.client
import http.server
import os
import pickle
import secrets
import signal
import subprocess
import sys
import threading
import unittest
from unittest import mock
from urllib.parse import urlsplit

import onced
from onced import AsyncOnced, Conflict, Failed, InFlight, NotReplayable, NotStarted, Onced, Refused, Unavailable, Uncertain
from onced._nodes import neighbour

NODE = os.environ["ONCED_ENDPOINTS"].split(",")[0]


def new_key():
    return secrets.token_hex(8)


@dataclasses.dataclass
class Order:
    id: str
    amount: int


class Once(unittest.TestCase):
    def setUp(self):
        self.client = Onced()
        self.addCleanup(self.client.close)

    def test_arguments_by_name_are_the_request(self):
        runs = []

        @self.client.once(key="charge:{order_id}")
        def charge(order_id, amount, currency="EUR"):
            runs.append(order_id)
            return {"amount": amount, "list": (1, 2)}

        key = new_key()
        first = charge(key, 10)
        self.assertEqual(first, {"amount": 10, "list": [1, 2]})
        self.assertEqual(charge(amount=10, order_id=key, currency="EUR"), first)
        self.assertEqual(runs, [key])
        with self.assertRaises(Conflict):
            charge(key, 11)
        with self.assertRaises(ValueError):
            charge(None, 10)

    def test_methods_and_values(self):
        client = self.client

        class Till:
            @client.once(key="{self.name}:{order.id}", returns=lambda value: Order(**value))
            def pay(self, order):
                return order

        till = Till()
        till.name = "till"
        order = Order(new_key(), 10)
        self.assertEqual([till.pay(order), till.pay(order)], [order, order])

    def test_what_the_function_raises(self):
        todo = [NotStarted("no connection"), Failed("declined", {"reason": "limit"}), None]

        @self.client.once(key="{key}", operation="work")
        def work(key):
            raise todo.pop(0)

        key = new_key()
        with self.assertRaises(NotStarted):
            work(key)
        for replayed in False, True:
            with self.assertRaises(Failed) as told:
                work(key)
            self.assertEqual((told.exception.code, told.exception.response, told.exception.replayed), ("declined", {"reason": "limit"}, replayed))

    def test_anything_else_is_uncertain(self):
        @self.client.once(key="{key}", operation="work")
        def work(key):
            raise TimeoutError("no answer from the bank")

        key = new_key()
        with self.assertRaises(Uncertain) as first:
            work(key)
        self.assertIsInstance(first.exception.__cause__, TimeoutError)
        with self.assertRaises(Uncertain) as next_one:
            work(key)
        self.assertIsNone(next_one.exception.token)
        self.client.commit(key, first.exception.token, "found in the statement")
        self.assertEqual(work(key), "found in the statement")

    def test_another_calls_error_says_nothing_of_the_rest(self):
        @self.client.once(key="{key}")
        def inner(key):
            raise NotStarted()

        @self.client.once(key="{key}")
        def outer(key, inner_key):
            inner(inner_key)

        with self.assertRaises(Uncertain):
            outer(new_key(), new_key())

    def test_an_interrupt_goes_on_as_what_it_is(self):
        @self.client.once(key="{key}", operation="work")
        def work(key):
            raise KeyboardInterrupt

        key = new_key()
        with self.assertRaises(KeyboardInterrupt):
            work(key)
        with self.assertRaises(Uncertain):
            work(key)

    def test_what_is_no_json_is_recorded_all_the_same(self):
        @self.client.once(key="{key}", operation="work")
        def work(key):
            return object()

        key = new_key()
        self.assertIsInstance(work(key), object)
        with self.assertRaises(NotReplayable):
            work(key)

    def test_claim(self):
        key = new_key()
        for mine in True, False:
            with self.client.claim(key, request={"a": 1}) as claim:
                self.assertEqual(claim.mine, mine)
                if claim.mine:
                    claim.commit("receipt")
            self.assertEqual(claim.response, "receipt")
        key = new_key()
        with self.assertRaises(Uncertain):
            with self.client.claim(key):
                pass
        key = new_key()
        with self.assertRaises(NotStarted):
            with self.client.claim(key):
                raise NotStarted()
        with self.client.claim(key) as claim:
            self.assertEqual(claim.attempt.number, 2)
            claim.commit()

    def test_the_attempt_is_known_inside(self):
        @self.client.once(key="{key}", operation="work")
        def work(key):
            onced.attempt().ttl = "1ms"
            return onced.attempt().token.isdigit()

        key = new_key()
        self.assertTrue(work(key))
        with self.assertRaises(LookupError):
            onced.attempt()
        with self.assertRaises(onced.Expired):
            while True:  # until the cluster's time has passed the millisecond
                work(key)

    def test_threads_and_forks(self):
        runs = []

        @self.client.once(key="{key}", wait="20s", operation="work")
        def work(key):
            runs.append(key)
            return os.getpid()

        keys, got = [new_key() for _ in range(20)], []
        threads = [threading.Thread(target=lambda: got.append([work(key) for key in keys])) for _ in range(4)]
        for thread in threads:
            thread.start()
        child = os.fork()  # with connections that belong to the parent
        if child == 0:
            os._exit(0 if work(new_key()) == os.getpid() else 1)
        for thread in threads:
            thread.join()
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual((got, sorted(runs)), ([[os.getpid()] * 20] * 4, sorted(keys)))

    def test_a_killed_process_leaves_the_key_uncertain(self):
        key = new_key()
        program = "import sys, time, onced\nwith onced.Onced().claim(sys.argv[1], lease='1s'):\n    print('began', flush=True)\n    time.sleep(60)"
        with subprocess.Popen([sys.executable, "-c", program, key], stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            with self.assertRaises(InFlight):
                self.client.claim(key).__enter__()
            process.send_signal(signal.SIGKILL)
        with self.assertRaises(Uncertain):
            self.client.claim(key, wait="20s").__enter__()

    def test_the_record_keeps_the_span(self):
        span, key = f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-01", new_key()
        with mock.patch("onced._nodes.trace_headers", side_effect=lambda: {"traceparent": span}):  # as with OpenTelemetry
            with self.client.claim(key) as claim:
                claim.commit()
        self.assertEqual(self.client.get(key)["traceparent"], span)

    def test_misuse_is_told_at_once(self):
        async def coroutine():
            pass

        def generator():
            yield

        for function in coroutine, generator:
            with self.assertRaises(TypeError):
                self.client.once(key="some-key")(function)
        with self.assertRaises(ValueError):
            Onced("http://onced.example:4747", token="secret")
        Onced("https://onced.example:4747", token="secret")
        Onced("http://[::1]:4747", token="secret")
        with self.assertRaises(Refused) as told:
            self.client.claim("short").__enter__()
        self.assertEqual(told.exception.code, "idempotency_key_invalid")

    def test_errors_can_be_sent_to_other_processes(self):
        for error in (NotStarted("why", unbound=True), Failed("declined", 1), Uncertain("why", key="k", token="7"), InFlight("idempotency_in_flight"),
                      onced.Unrecorded("why", key="k", token="7", value=1)):
            self.assertEqual(vars(pickle.loads(pickle.dumps(error))), vars(error))


class Front(http.server.BaseHTTPRequestHandler):
    """A proxy in front of a node."""
    members = "1"
    asked = []

    def do_GET(self):
        self.asked.append(self.path)
        told = http.client.HTTPConnection(urlsplit(NODE).netloc)
        told.request(self.command, self.path, self.rfile.read(int(self.headers["Content-Length"])), dict(self.headers))
        answer = told.getresponse()
        self.send_response(answer.status)
        for name, value in answer.getheaders():
            self.send_header(name, self.members if name == "Onced-Members" else value)
        self.end_headers()
        self.wfile.write(answer.read())
        told.close()

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Discovery(unittest.TestCase):
    def test_nodes_tell_of_each_other(self):
        for discovery in True, False:
            front = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Front)
            threading.Thread(target=front.serve_forever, daemon=True).start()
            with Onced(f"http://127.0.0.1:{front.server_port}", budget=1, discovery=discovery) as client:
                key = new_key()
                with client.claim(key) as claim:
                    claim.commit()
                for thread in threading.enumerate():
                    if thread.name == "onced":
                        thread.join()
                front.shutdown()
                front.server_close()
                client._transport.close()
                if discovery:
                    self.assertEqual(client.get(key)["status"], "committed")
                else:
                    self.assertRaises(Unavailable, client.get, key)

    def test_changes_are_noticed(self):
        front = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Front)
        threading.Thread(target=front.serve_forever, daemon=True).start()
        Front.asked.clear()
        with Onced(f"http://127.0.0.1:{front.server_port}") as client:
            for Front.members, want in ("1", 1), ("1", 1), ("2", 2), ("2", 2):
                client.cancel(new_key(), "late")
                for thread in threading.enumerate():
                    if thread.name == "onced":
                        thread.join()
                self.assertEqual(Front.asked.count("/v1/cluster"), want)
        front.shutdown()
        front.server_close()

    def test_who_is_believed(self):
        for node, address, want in (
            ("http://n1:4747", "n2:4747", "http://n2:4747"),
            ("https://n1:4747", "n2:4747", "https://n2:4747"),
            ("https://n1:4747", "http://n2:4747", None),  # the token would be sent unencrypted
            ("http://n1:4747", "127.0.0.1:4747", None),  # loopback would be a different host for the client
            ("http://127.0.0.1:4747", "http://127.0.0.1:4757", "http://127.0.0.1:4757"),
            ("http://n1:4747", "http://n2:4747/somewhere", None),
            ("http://n1:4747", "", None),
        ):
            self.assertEqual(neighbour(node, address), want)


class AsyncOnce(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = AsyncOnced()

    async def asyncTearDown(self):
        await self.client.close()

    async def test_one_run(self):
        runs = []

        @self.client.once(key="mail:{key}", wait="20s")
        async def mail(key):
            runs.append(key)
            await asyncio.sleep(0.05)
            return len(runs)

        key = new_key()
        self.assertEqual(await asyncio.gather(*(mail(key) for _ in range(20))), [1] * 20)

    async def test_a_cancelled_call_is_in_doubt(self):
        began = asyncio.Event()

        @self.client.once(key="{key}", operation="work")
        async def work(key):
            began.set()
            await asyncio.sleep(60)

        key = new_key()
        task = asyncio.ensure_future(work(key))
        await began.wait()
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        with self.assertRaises(Uncertain):
            await work(key)

    async def test_a_lost_lease_ends_the_work(self):
        @self.client.once(key="{key}", lease="300ms", operation="work")
        async def work(key):
            await self.client.release(key, onced.attempt().token)  # as if another attempt had taken over
            await asyncio.sleep(60)

        with self.assertRaises(Uncertain) as told:
            await work(new_key())
        self.assertIsInstance(told.exception.__cause__, asyncio.CancelledError)

    async def test_claim(self):
        key = new_key()
        for mine in True, False:
            async with self.client.claim(key) as claim:
                self.assertEqual(claim.mine, mine)
                if claim.mine:
                    await claim.commit(7)
            self.assertEqual(claim.response, 7)


if __name__ == "__main__":
    unittest.main()
