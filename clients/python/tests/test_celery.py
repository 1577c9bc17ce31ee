"""Celery tasks that are delivered more than once, with a cluster at ONCED_ENDPOINTS and a Redis of their own."""

import collections
import queue
import secrets
import subprocess
import tempfile
import threading
import unittest
from unittest import mock

from celery import Celery, signals
from celery.contrib.testing.worker import start_worker
from celery.exceptions import Reject
from celery.result import AsyncResult

import oncedtest
from onced import Failed, NotReplayable, NotStarted, Onced, Uncertain, stored_key
from onced.celery import once

del AsyncResult.__del__  # it would wait for Redis after the tests have stopped that
folder = tempfile.TemporaryDirectory()
SOCKET = folder.name + "/redis"
app = Celery("tests", broker="redis+socket://" + SOCKET, backend="redis+socket://" + SOCKET)
app.conf.update(worker_prefetch_multiplier=100, broker_connection_retry_on_startup=True, worker_hijack_root_logger=False)
client = Onced()
runs = collections.Counter()
began, go_on = threading.Event(), threading.Event()
ended = collections.defaultdict(queue.Queue)  # the state after each delivery, by task id


@signals.task_postrun.connect
def note_end(task_id, state, **_):
    ended[task_id].put(state)


def deliver(task, id, *args):
    states = ended[id]
    task.apply_async(args, task_id=id)
    return states.get(timeout=20)


@app.task(bind=True, acks_late=True)
@once(client, key="{self.request.id}", caller="none")
def send_invoice(self, order):
    runs[self.request.id] += 1
    return [order, runs[self.request.id]]


@app.task
@once(client, key="{order}", caller=lambda order, user: user)
def pay(order, user):
    runs[order, user] += 1
    return user


@app.task(bind=True, max_retries=1)
@once(client, key="{order}", caller="none")
def fragile(self, order, how):
    runs[order] += 1
    if how == "busy" and runs[order] == 1:
        raise self.retry(exc=NotStarted("the bank is closed"), countdown=0)
    if how == "breaks":
        raise RuntimeError("no answer from the bank")
    if how == "declined":
        raise Failed("declined")
    if how == "replaced":
        return self.replace(pay.s(order, "alice"))
    if how.startswith("rejects"):
        raise Reject(NotStarted() if how == "rejects early" else "no")
    if how in ("secret", "large"):
        return {how: "x" * (270_000 if how == "large" else 1)}
    if how == "slow":
        began.set()
        go_on.wait(20)
    return runs[order]


class Tasks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        redis = subprocess.Popen(["redis-server", "--port", "0", "--unixsocket", SOCKET, "--save", ""], cwd=folder.name, stdout=subprocess.PIPE)
        for cleanup in folder.cleanup, redis.communicate, redis.terminate:
            cls.addClassCleanup(cleanup)
        next(line for line in redis.stdout if b"ready to accept" in line.lower())
        worker = start_worker(app, pool="threads", concurrency=4, perform_ping_check=False, loglevel="CRITICAL")
        worker.__enter__()
        cls.addClassCleanup(worker.__exit__, None, None, None)

    def test_a_message_that_is_delivered_again(self):
        task = "task-" + secrets.token_hex(8)
        first, again = (send_invoice.apply_async(["7"], task_id=task) for _ in range(2))
        self.assertEqual((first.get(timeout=20), again.get(timeout=20), runs[task]), (["7", 1], ["7", 1], 1))

    def test_another_user_with_the_same_key(self):
        order = secrets.token_hex(8)
        self.assertEqual([pay.delay(order, user).get(timeout=20) for user in ("alice", "bob", "alice")], ["alice", "bob", "alice"])
        self.assertEqual((runs[order, "alice"], runs[order, "bob"]), (1, 1))
        with self.assertRaises(ValueError):
            pay.delay(order, None).get(timeout=20)

    def test_a_retry_that_says_that_nothing_has_happened(self):
        self.assertEqual(fragile.delay(secrets.token_hex(8), "busy").get(timeout=20), 2)

    def test_what_a_task_raises(self):
        for how, error in ("breaks", Uncertain), ("declined", Failed):
            order = secrets.token_hex(8)
            for _ in range(2):
                with self.assertRaises(error):
                    fragile.delay(order, how).get(timeout=20)
            self.assertEqual(runs[order], 1)

    @mock.patch("onced.celery._LONGEST_PAUSE", 0)
    def test_waiting_has_no_limit_and_leaves_the_retries(self):
        order, waits = secrets.token_hex(8), []

        def sent(headers, **_):
            waits.append(headers.get("onced_waits"))

        signals.before_task_publish.connect(sent)
        with self.assertRaises(NotStarted):
            with client.claim(order, operation="fragile", request={"order": order, "how": "busy"}):
                states = [deliver(fragile, order, order, "busy"), *(ended[order].get(timeout=20) for _ in range(5))]
                self.assertEqual((states, waits[1:6]), (["IGNORED"] * 6, [1, 2, 3, 4, 5]))
                raise NotStarted()
        self.assertEqual(app.AsyncResult(order).get(timeout=20), 2)

    def test_a_duplicate_leaves_the_result(self):
        for how, state in ("secret", "SUCCESS"), ("large", "SUCCESS"), ("breaks", "FAILURE"):
            order = secrets.token_hex(8)
            self.assertEqual([deliver(fragile, order, order, how) for _ in range(2)], [state, "IGNORED"])

    def test_a_duplicate_stores_a_result_that_is_missing(self):
        order = secrets.token_hex(8)
        fragile(order, "well")  # as a worker that dies after its commit
        self.assertEqual((fragile.delay(order, "well").get(timeout=20), runs[order]), (1, 1))

    def test_a_duplicate_stores_no_redacted_result(self):
        order = secrets.token_hex(8)
        fragile(order, "secret")  # as a worker that dies after its commit
        self.assertRaises(NotReplayable, fragile.delay(order, "secret").get, timeout=20)
        self.assertEqual(runs[order], 1)

    def test_replace(self):
        order = secrets.token_hex(8)
        self.assertEqual(fragile.delay(order, "replaced").get(timeout=20), "alice")
        self.assertEqual((deliver(fragile, order, order, "replaced"), runs[order]), ("IGNORED", 1))
        with client.claim(order, operation="fragile", request={"order": order, "how": "replaced"}, wait="20s") as claim:
            self.assertFalse(claim.mine)

    def test_reject(self):
        for how, want in ("rejects early", ("REJECTED", "released")), ("rejects", ("FAILURE", "uncertain")):
            order = secrets.token_hex(8)
            state = deliver(fragile, order, order, how)
            client.close()
            self.assertEqual((state, client.get(order)["status"]), want)

    def test_while_another_worker_is_at_it(self):
        order = secrets.token_hex(8)
        first = fragile.delay(order, "slow")
        began.wait(20)
        again = fragile.delay(order, "slow")
        go_on.set()
        self.assertEqual((first.get(timeout=20), again.get(timeout=20), runs[order]), (1, 1, 1))


class Naming(unittest.TestCase):
    def test_an_uncertain_key_names_its_task(self):
        client = oncedtest.Cluster().client()

        @app.task(ignore_result=True)
        @once(client, key="mail:{order}", caller=lambda order: "alice", keep_sent_key=True)
        def mail(order):
            raise ConnectionResetError

        mail.apply(["7001"], task_id="task-1")
        client.close()
        record = client.get(stored_key("mail:7001", "alice"))
        self.assertEqual((record["sentKey"], record["correlationId"]), ("mail:7001", "task-1"))
        self.assertIn("ConnectionResetError", record["doubtReason"])


if __name__ == "__main__":
    unittest.main()
