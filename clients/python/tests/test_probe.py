"""How the Python client handles uncertain keys, with a test/clients/machine at ONCED_ENDPOINTS."""

import http.server
import json
import os
import pathlib
import secrets
import threading
import unittest
import urllib.request
from wsgiref.util import setup_testing_defaults

from onced import AsyncOnced, Failed, NotStarted, Onced, Probe, Refused, Uncertain
from onced.wsgi import Idempotent

CASES = json.loads((pathlib.Path(__file__).parents[2] / "vectors" / "probes.json").read_text("utf-8"))


class Shop(http.server.BaseHTTPRequestHandler):
    """Answers questions about a key as its test case says."""

    def do_GET(self):
        case = CASES[int(self.path.split("-")[1])]
        body = json.dumps(case["says"]).encode()
        self.send_response(case.get("answer", 200))
        for name, value in {**case.get("headers", {}), "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def advance(by):
    urllib.request.urlopen(f"{os.environ['ONCED_ENDPOINTS']}/advance?by={by}", b"").close()


def new_key():
    return secrets.token_hex(8)


class Probes(unittest.TestCase):
    def setUp(self):
        self.client = Onced()
        self.addCleanup(self.client.close)

    def abandon(self, key, doubt=True):
        """Leaves a key uncertain, like a run that has failed or a process that has died."""
        claim = self.client.claim(key)
        claim.__enter__()
        if doubt:
            with self.assertRaises(Uncertain):
                claim.__exit__(None, None, None)
        else:
            claim._hold.stop()  # does not renew the lease any more
        advance("31s")

    def ask(self, key, probe):
        try:
            return self.client.probe(key, probe)
        except Uncertain:
            return self.client.get(key)

    def test_what_counts(self):
        shop = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Shop)
        self.addCleanup(shop.server_close)
        self.addCleanup(shop.shutdown)
        threading.Thread(target=shop.serve_forever, daemon=True).start()
        for n, case in enumerate(CASES):
            with self.subTest(case["name"]):
                key = f"case-{n}-{new_key()}"
                for _ in range(1, case.get("attempt", 1)):
                    with self.assertRaises(NotStarted), self.client.claim(key):
                        raise NotStarted()
                self.abandon(key, case.get("doubt", False))
                probe = Probe(f"http://127.0.0.1:{shop.server_port}/{{key}}", name="shop", final_after=case.get("finalAfter", 0))
                for _ in range(20):  # more than a millisecond
                    record = self.ask(key, probe)
                self.assertEqual(record["status"], case["status"])
                if case["status"] != "uncertain":
                    self.assertEqual(record["resolution"]["actor"], "shop")
                if "id" in str(case["says"]):
                    self.assertEqual(record["response"], case["says"]["response"])

    def test_a_run_that_does_not_know_is_told(self):
        found = [None, {"verdict": "committed", "response": 7}]

        @self.client.once(key="{key}", operation="told", wait="20s", probe=Probe(lambda record: found.pop(0)))
        def work(key):
            raise TimeoutError

        key = new_key()
        self.assertEqual([work(key), work(key), found], [7, 7, []])

    def test_whoever_meets_it_asks(self):
        says = {"verdict": "failed", "errorCode": "declined"}
        key = new_key()
        self.abandon(key, doubt=False)
        with self.assertRaises(Failed) as told:
            self.client.claim(key, probe=Probe(lambda record: says)).__enter__()
        self.assertEqual(told.exception.code, "declined")
        key = new_key()
        self.abandon(key)
        with self.client.claim(key, probe=Probe(lambda record: {"verdict": "not_applied", "final": True})) as claim:
            self.assertEqual((claim.mine, claim.attempt.number), (True, 2))
            claim.commit()

    def test_nobody_knows(self):
        def broken(record):
            raise ConnectionError("the shop is closed")

        runs = []

        @self.client.once(key="{key}", operation="unknown", probe=Probe(broken))
        def work(key):
            runs.append(key)
            raise TimeoutError

        key = new_key()
        for _ in range(2):
            with self.assertRaises(Uncertain):
                work(key)
        self.assertEqual(runs, [key])

    def test_the_outcome_of_another_attempt_is_not_for_the_first(self):
        def late(record):
            self.client.release(record["key"], record["token"])
            with self.client.claim(record["key"]) as claim:
                claim.commit("of another")

        @self.client.once(key="{key}", request=lambda key: None, operation="", wait="20s", probe=Probe(late))
        def work(key):
            raise TimeoutError

        with self.assertRaises(Uncertain):
            work(new_key())

    def test_what_is_held_is_not_asked_about(self):
        with self.client.claim(new_key()) as claim:
            self.assertEqual(self.client.probe(claim.attempt.key, Probe(self.fail))["status"], "pending")
            claim.commit()

    def test_a_restored_cluster_may_have_forgotten_a_later_attempt(self):
        cluster = self.client._cluster
        self.assertEqual(cluster.doubted_for("7"), 0)
        self.assertGreater(cluster.doubted_for("7"), 0)
        cluster.nodes.generation += 1
        self.assertEqual(cluster.doubted_for("7"), 0)

    def test_by_hand(self):
        key = new_key()
        self.abandon(key)
        token = self.client.get(key)["token"]
        self.client.resolve(key, token, "committed", actor="alice", reason="in the statement", response=7)
        with self.client.claim(key) as claim:
            self.assertEqual(claim.response, 7)
        key = new_key()
        with self.assertRaises(Refused) as told:
            self.client.get(key)
        self.assertEqual(told.exception.code, "idempotency_not_found")
        self.client.cancel(key, "the customer left")
        with self.assertRaises(Refused) as told:
            self.client.claim(key).__enter__()
        self.assertEqual(told.exception.code, "idempotency_cancelled")
        with self.assertRaises(Refused):
            self.client.get("../../cluster")

    def test_a_web_service_is_asked_by_the_callers_key(self):
        orders, runs = {}, []

        def app(environ, start_response):
            runs.append(1)
            orders[environ["HTTP_IDEMPOTENCY_KEY"], environ["HTTP_X_USER"]] = {"status": 201, "body": "order 7"}
            raise TimeoutError

        def look(record):
            return {"verdict": "committed", "response": orders[record["key"], record["caller"]]}

        def post(user):
            environ = {"REQUEST_METHOD": "POST", "PATH_INFO": "/orders", "HTTP_IDEMPOTENCY_KEY": "my 1st order", "HTTP_X_USER": user}
            setup_testing_defaults(environ)
            return b"".join(guarded(environ, lambda status, headers: said.append(status)))

        said = []
        guarded = Idempotent(app, client=self.client, caller=lambda environ: environ["HTTP_X_USER"], probe=Probe(look))
        user = new_key()
        with self.assertRaises(TimeoutError):
            post(user)
        self.assertEqual([post(user), post(user), said, runs], [b"order 7", b"order 7", ["201 Created"] * 2, [1]])
        with self.assertRaises(ValueError):
            Idempotent(app, client=self.client, caller=lambda environ: "7", probe=Probe("http://shop/orders/{key}"))

    def test_what_leads_to_another_place_is_not_asked(self):
        key = new_key()
        self.abandon(key)
        for sent in "..", "../carts/7", "":
            with self.assertRaisesRegex(Uncertain, "another place"):
                self.client.probe(key, Probe("http://127.0.0.1:1/orders/{key}").of(sent, "7"))

    def test_misuse_is_told_at_once(self):
        with self.assertRaises(ValueError):
            Probe("shop/orders")
        with self.assertRaises(ValueError), self.client.claim(new_key(), probe=Probe(self.fail, client=Onced(namespace="another"))):
            self.fail("it is held")


class AsyncProbes(unittest.IsolatedAsyncioTestCase):
    async def test_a_run_that_does_not_know_is_told(self):
        async with AsyncOnced() as client:
            async def ask(record):
                return {"verdict": "committed", "response": 7}

            @client.once(key="{key}", probe=Probe(ask))
            async def work(key):
                raise TimeoutError

            key = new_key()
            self.assertEqual([await work(key), (await client.get(key))["status"]], [7, "committed"])


if __name__ == "__main__":
    unittest.main()
