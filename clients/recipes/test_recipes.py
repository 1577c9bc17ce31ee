"""Tests of the recipes, with a cluster in memory. That of the transaction is in clients/python/tests/postgres.py."""

import contextlib
import io
import re
import threading
import unittest
from pathlib import Path
from unittest import mock

import oncedtest
from batch_import import import_rows
from cron import nightly
from onced import Failed, NotStarted, Refused, Uncertain, attempt
from queue_consumer import consumer
from steps import fulfilment
from webhook import webhook

IT_RAN = {"verdict": "committed", "actor": "alice", "reason": "checked"}  # as the command sends it, without a response


class Recipes(unittest.TestCase):
    def setUp(self):
        self.cluster = oncedtest.Cluster()
        self.client = self.cluster.client(budget=0.05)

    def test_refusals_are_sorted(self):
        done, again, person = (True, 204, [], 0), (False, 503, None, 0), (True, 503, [{"id": 7}], 2)
        for code, more, want in (
            ("quota_exceeded", {}, again), ("idempotency_held", {}, again), ("forbidden", {}, again), ("of_a_later_version", {}, again),
            ("idempotency_duplicate", {}, done), ("idempotency_key_expired", {"verdict": "committed"}, done),
            ("idempotency_key_expired", {}, person), ("idempotency_key_conflict", {}, person), ("idempotency_uncertain", {}, person),
        ):
            people = mock.Mock()
            with self.subTest(code), mock.patch.object(self.cluster, "answer", return_value=(409, {"status": 409, "code": code, **more})):
                try:
                    left = import_rows(self.client, "data/rows.csv", [{"id": 7}], self.fail, "")
                except Refused:
                    left = None
                got = consumer(self.client, self.fail, people, "")(7, b"{}"), webhook(self.client, self.fail, people, "")(7, b"{}")
                self.assertEqual((*got, left, people.call_count), want)

    def test_ordinary_ids_and_bodies(self):
        runs = []
        for _ in range(2):
            self.assertEqual(webhook(self.client, runs.append, name="")(7, b"\xff"), 204)
            self.assertEqual(import_rows(self.client, "data/rows.csv", [{"id": 1}], runs.append, ""), [])
        self.assertEqual(runs, [b"\xff", {"id": 1}])

    def test_queue(self):
        results, runs, people = [NotStarted(), None, RuntimeError("broke")], [], []

        def handle(body):
            runs.append(body)
            if results[len(runs) - 1]:
                raise results[len(runs) - 1]

        consume = consumer(self.client, handle, lambda *told: people.append(told), "")
        got = [consume(message, "pay") for message in ("0001", "0001", "0001", "0002", "0002")]
        self.cluster.down = True
        got.append(consume("0003", "pay"))
        self.assertEqual((got, len(runs), len(people)), ([False, True, True, True, True, False], 3, 2))

    def test_each_consumer_handles_a_message_once(self):
        handled, people = [], []
        consumers = [consumer(self.client, lambda _, name=name: handled.append(name), lambda _, e: people.append(e.code), name) for name in ("billing", "mail", "")]
        self.assertTrue(all(consume(id, "pay") for id in (0, 0, None, " ", b"") for consume in consumers))
        self.assertEqual((handled, people), (["billing", "mail", ""], ["idempotency_key_missing"] * 9))
        self.assertEqual([self.cluster.status(key) for key in ("consumer:billing:0", "message:0")], ["committed"] * 2)
        self.assertRaises(ValueError, consumer, self.client, self.fail, self.fail, "a:b")

    def test_two_functions_never_pass_for_each_other(self):
        for recipe, keys in (
            (lambda f, name: nightly(self.client, f, name)("2026-12-26"), ["nightly:2026-12-26", "job:a:2026-12-26"]),
            (lambda f, name: webhook(self.client, f, name=name)("7001", "{}"), ["event:7001", "webhook:a:7001"]),
            (lambda f, name: fulfilment(self.client, {"pay": f}, name)("7001"), ["fulfil:7001", "step:pay:7001", "workflow:a:7001", "workflow-step:a:pay:7001"]),
            (lambda f, name: import_rows(self.client, "june.csv", [{"id": 7}], f, name), ["june.csv:7", "import:a:june.csv:7"]),
        ):
            functions = {name: mock.Mock(return_value=None) for name in ("", "a", "b")}
            for name in "", "a", "b", "a":
                recipe(functions[name], name)
            self.assertEqual([f.call_count for f in functions.values()], [1, 1, 1])
            self.assertEqual({self.cluster.status(key) for key in keys}, {"committed"})
            self.assertRaises(ValueError, recipe, self.fail, "a:b")

    def test_a_name_is_required(self):
        for recipe, *arguments in (nightly, id), (webhook, id), (fulfilment, {}), (import_rows, "june.csv", [], id), (consumer, id, id):
            self.assertRaisesRegex(TypeError, "name", recipe, self.client, *arguments)

    def test_a_message_is_delivered_again_while_it_can_be_redriven(self):
        ids, people, got = [], mock.Mock(), []
        consume = consumer(self.client, lambda _: ids.append(attempt().effect_id) or 1 / 0, people, "billing", redrive_for="1h")
        for pause in "1m", "2h", "1m":
            got.append(consume(7, "pay"))
            self.cluster.advance(pause)
        self.assertEqual((got, ids, people.call_count), ([False, False, True], ids[:1] * 2, 1))

    def test_steps(self):
        runs = []

        def ship(order):
            if order == 8:
                raise Failed("no_stock")
            runs.append(("ship", order))

        class Dying(dict):
            def items(self):
                yield next(iter(super().items()))
                raise SystemExit

        steps = {"charge": lambda order: runs.append(("charge", order)), "ship": ship}
        self.assertRaises(SystemExit, fulfilment(self.client, Dying(steps), ""), 7)
        self.cluster.advance("23h")
        fulfil = fulfilment(self.client, steps, "")
        for _ in range(2):
            fulfil(7)
            self.assertRaisesRegex(Failed, "no_stock", fulfil, 8)
        self.assertEqual(runs, [("charge", 7), ("ship", 7), ("charge", 8)])

    def settle(self, call, key, **members):
        body = {"key": key, "token": self.client.get(key)["token"], **members}
        self.assertEqual(self.cluster.answer("POST", "/v1/namespaces/default/" + call, body)[0], 200)

    def order_with_a_lost_mail(self):
        steps = {"charge": mock.Mock(), "mail": mock.Mock(side_effect=TimeoutError), "ship": mock.Mock()}
        fulfil = fulfilment(self.client, steps, "orders")
        self.assertRaises(Uncertain, fulfil, 7)
        return fulfil, lambda: [step.call_count for step in steps.values()]

    def test_an_order_goes_on_after_a_verdict_on_its_step(self):
        for call, members in ("resolve", IT_RAN), ("commit", {"response": {"id": 81}}), ("commit", {"responseOmitted": True}), ("commit", {"ttl": "1s"}):
            with self.subTest(members):
                self.setUp()
                fulfil, runs = self.order_with_a_lost_mail()
                self.cluster.advance("72h")
                self.settle(call, "workflow-step:orders:mail:7", **members)
                for pause in "72h", "1h", "336h":
                    self.cluster.advance(pause)
                    fulfil(7)
                self.assertEqual(runs(), [1, 1, 1])

    def test_a_failed_step_fails_the_order_also_after_its_ttl(self):
        fulfil, runs = self.order_with_a_lost_mail()
        self.settle("fail", "workflow-step:orders:mail:7", errorCode="bounced", ttl="1s")
        self.cluster.advance("1h")
        self.assertRaises(Failed, fulfil, 7)
        self.assertEqual((runs(), self.cluster.status("workflow:orders:7")), ([1, 1, 0], "failed"))

    def test_the_window_ends_before_the_record_of_a_step(self):
        fulfil, runs = self.order_with_a_lost_mail()
        redriven = []
        for day in range(1, 31):
            self.cluster.advance("24h")
            with self.assertRaises(Uncertain) as raised:
                fulfil(7)
            if raised.exception.token:
                redriven.append(day)
                self.assertEqual(self.cluster.status("workflow-step:orders:charge:7"), "committed")
        self.assertEqual(redriven, [1, 2, 3, 4, 5, 6])
        self.settle("resolve", "workflow:orders:7", **IT_RAN)
        fulfil(7)
        self.assertEqual(runs(), [1, 1, 0])

    def test_resolved_work_is_done(self):
        work, people = mock.Mock(side_effect=TimeoutError), mock.Mock()
        job, consume, receive = nightly(self.client, work, "a"), consumer(self.client, work, people, "a"), webhook(self.client, work, people, "a")
        self.assertRaises(Uncertain, job, "2026-12-18")
        consume(7, "pay")
        receive(7, "paid")
        for key in "job:a:2026-12-18", "consumer:a:7", "webhook:a:7":
            self.settle("resolve", key, **IT_RAN)
        for pause in "1h", "25h":
            self.cluster.advance(pause)
            self.assertEqual((job("2026-12-18"), consume(7, "pay"), receive(7, "paid")), (None, True, 204))
        self.assertEqual((work.call_count, people.call_count), (3, 2))

    def test_webhook(self):
        runs = []

        def handle(event):
            runs.append(event)
            if event == "bad":
                raise RuntimeError("broke")

        receive = webhook(self.client, handle, name="")
        self.assertEqual([receive(*event) for event in 2 * [("0001", "paid")] + 2 * [("0002", "bad")]], [204, 204, 503, 503])
        self.assertEqual(runs, ["paid", "bad"])

    def test_cron(self):
        runs, reports = [], []

        def job():
            runs.append(1)
            return "all well"

        machines = [threading.Thread(target=lambda: reports.append(nightly(self.client, job, "")("2026-12-18"))) for _ in range(3)]
        for machine in machines:
            machine.start()
        for machine in machines:
            machine.join()
        self.assertEqual((reports, runs), (["all well"] * 3, [1]))

    def test_import(self):
        rows = [{"id": "0001", "amount": 10}, {"id": "0002", "amount": 20}, {"id": "0003", "amount": 30}]
        booked, crash = [], [NotStarted("the power is gone")]

        def book(row):
            if row["id"] == "0002":
                raise RuntimeError("broke")
            if row["id"] == "0003" and crash:
                raise crash.pop()
            booked.append(row["id"])

        with self.assertRaises(NotStarted):
            import_rows(self.client, "june.csv", rows, book, "")
        self.assertEqual(import_rows(self.client, "june.csv", rows, book, ""), [rows[1]])
        self.assertEqual(booked, ["0001", "0003"])


class Pages(unittest.TestCase):
    def run_last_example(self, page):
        text = (Path(__file__).parents[2] / "docs" / page).read_text(encoding="utf-8")
        program, printed = {}, io.StringIO()
        with mock.patch("onced.Onced", oncedtest.Cluster().client), contextlib.redirect_stdout(printed):
            exec(re.findall(r"^```python\n(.*?)^```$", text, re.M | re.S)[-1], program)
        return program, printed.getvalue()

    def test_queues(self):
        self.assertEqual(self.run_last_example("code/queues.md")[1], "booked 10\nacknowledge: True\nacknowledge: True\n")

    def test_change_a_function(self):
        self.assertEqual(self.run_last_example("code/change-a-function.md")[0]["runs"], ["old"])


if __name__ == "__main__":
    unittest.main()
