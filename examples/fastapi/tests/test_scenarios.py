"""The life of an order, on three real nodes. Every scenario counts at the provider.

scripts/install/frameworks.sh current python examples/fastapi/tests/test_scenarios.py
"""

import sqlite3
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import requests
import rig
import stripe
from onced import Onced
from provider import Provider
from services import Declined, Services
from shop import Shop
from store import Store

ALREADY_PAID = (200, {"status": "already paid"})
PENDING = (202, {"status": "pending"})
DECLINED = (402, {"status": "declined"})
NOT_CHARGED = (409, {"status": "not charged"})


class Scenarios(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        port = rig.free_ports(8)
        cls.cluster = rig.Cluster(cls.folder, port)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start()
        cls.cluster.run("ns", "set", "shop")

        cls.provider = Provider(port + 6)
        cls.provider.clock = lambda: time.time() + cls.cluster.ahead
        cls.provider_url = f"http://127.0.0.1:{port + 6}"
        threading.Thread(target=cls.provider.serve_forever, daemon=True).start()
        cls.addClassCleanup(cls.provider.server_close)
        cls.addClassCleanup(cls.provider.shutdown)

        cls.database = str(cls.folder / "shop.db")
        settings = {"ONCED_ENDPOINTS": cls.cluster.endpoints, "SHOP_DATABASE": cls.database, "SHOP_PROVIDER": cls.provider_url}
        cls.shop = rig.ShopProcess(cls.folder, port + 7, settings)
        cls.addClassCleanup(cls.shop.kill)
        cls.shop.start()

    def setUp(self):
        self.provider.after_charge = lambda: None
        self.empty_tables()

    def empty_tables(self):
        with closing(sqlite3.connect(self.database)) as db:
            db.executescript("DELETE FROM orders; DELETE FROM submissions")

    def pay(self, order, submission, card):
        requests.put(f"{self.shop.url}/orders/{order}", json={"amount": 1000}, timeout=rig.PATIENCE).raise_for_status()
        response = requests.post(f"{self.shop.url}/orders/{order}/pay", json={"submission": submission, "card": card}, timeout=rig.PATIENCE)
        return response.status_code, response.json()

    def assert_pays(self, order, submission, card):
        status, receipt = self.pay(order, submission, card)
        self.assertEqual((status, receipt["status"]), (200, "paid"))

    def tell_provider(self, path):
        requests.post(self.provider_url + path, timeout=rig.PATIENCE).raise_for_status()

    def run_timer(self):
        """Does what the shop's timer does, on the same tables."""
        with Onced(self.cluster.endpoints, namespace="shop") as client:
            Shop(client, Store(self.database), Services(self.provider_url)).retry()

    def state(self, order):
        return requests.get(f"{self.shop.url}/orders/{order}", timeout=rig.PATIENCE).json()["state"]

    def effects(self, order):
        return [f"{kind} {detail}" for kind, key, detail in self.provider.effects if key.endswith(f":{order}")]

    def assert_shipped_once(self, order, card):
        self.assertEqual(self.effects(order), [f"charge {card}", f"mail {order}", f"shipment {order}"])
        self.assertEqual(self.state(order), "shipped")

    def resolve(self, key, *verdict):
        def uncertain():
            record = self.cluster.json("key", "get", key, "-n", "shop")
            return record["status"] == "uncertain" and record

        token = rig.until(f"{key} is uncertain", uncertain)["token"]
        self.cluster.run("resolve", key, "-n", "shop", "--token", token, "--actor", "alice", "--reason", "asked the provider", "--verdict", *verdict)

    def double_click(self, order, meanwhile):
        """Sends a submission twice, and returns both futures. meanwhile runs when the card is charged, and the shop has both."""
        second_waits = threading.Event()
        self.provider.after_charge = lambda: second_waits.wait(rig.PATIENCE) and meanwhile()
        with ThreadPoolExecutor() as browser:
            clicks = [browser.submit(self.pay, order, "form-1", "pm_visa")]
            rig.until("the card is charged", lambda: self.effects(order))
            clicks.append(browser.submit(self.pay, order, "form-1", "pm_visa"))
            rig.until("the second click waits", self.cluster.has_waiter)
            second_waits.set()
        self.provider.after_charge = lambda: None
        return clicks

    def test_double_click(self):
        first, second = (click.result() for click in self.double_click(1001, lambda: None))
        self.assertEqual((first[1]["status"], second), ("paid", first))
        self.assert_shipped_once(1001, "pm_visa")

    def test_double_click_and_the_process_dies_after_the_charge(self):
        self.cluster.run("ns", "set", "shop", "--lease", "4s")  # the next call waits for the dead holder's lease
        clicks = self.double_click(1002, self.shop.kill)
        self.cluster.run("ns", "set", "shop", "--lease", "30s")
        self.shop.start()
        for click in clicks:
            self.assertIsInstance(click.exception(), requests.ConnectionError)
        with ThreadPoolExecutor() as browser:
            first, second = browser.map(lambda _: self.pay(1002, "form-1", "pm_visa"), range(2))
        self.assertEqual((first[1]["status"], second), ("paid", first))
        self.assert_shipped_once(1002, "pm_visa")

    def test_the_timer_finishes_what_the_customer_has_left(self):
        self.tell_provider("/lose/charge")
        self.assertEqual(self.pay(1003, "form-1", "pm_visa"), PENDING)
        self.shop.kill()
        self.shop.start(retry_seconds=0.1)
        self.addCleanup(self.shop.start)
        self.addCleanup(self.shop.kill)
        rig.until("the order is shipped", lambda: self.state(1003) == "shipped")
        self.assert_shipped_once(1003, "pm_visa")

    def test_decline_then_another_card(self):
        self.assertEqual(self.pay(2001, "form-1", "pm_empty"), DECLINED)
        self.assertEqual(self.pay(2001, "form-2", "no_such_card"), DECLINED)
        self.assert_pays(2001, "form-3", "pm_visa")
        self.assertEqual(self.pay(2001, "form-4", "pm_amex"), ALREADY_PAID)
        self.assert_shipped_once(2001, "pm_visa")

    def test_decline_then_the_same_card_topped_up(self):
        self.assertEqual(self.pay(2002, "form-1", "pm_empty_2002"), DECLINED)
        self.tell_provider("/top-up/pm_empty_2002")
        self.assert_pays(2002, "form-2", "pm_empty_2002")
        self.assert_shipped_once(2002, "pm_empty_2002")

    def test_the_response_to_the_charge_is_lost_and_another_card_is_sent(self):
        self.tell_provider("/lose/charge")
        self.assertEqual(self.pay(3001, "form-1", "pm_visa"), PENDING)
        self.assertEqual(self.pay(3001, "form-2", "pm_amex"), ALREADY_PAID)
        self.assert_shipped_once(3001, "pm_visa")

    def test_the_response_to_the_decline_is_lost(self):
        self.tell_provider("/lose/charge")
        self.assertEqual(self.pay(4001, "form-1", "pm_empty"), PENDING)
        self.assertEqual(self.pay(4001, "form-2", "pm_amex"), NOT_CHARGED)
        self.resolve("charge:4001", "not_applied", "--all-attempts", "--sure", "--unbound")
        self.run_timer()
        self.assertEqual((self.pay(4001, "form-2", "pm_amex"), self.effects(4001)), (NOT_CHARGED, []))
        self.assert_pays(4001, "form-3", "pm_visa")
        self.assert_shipped_once(4001, "pm_visa")

    def test_the_response_to_the_mail_is_lost_and_resolved_three_days_later(self):
        self.tell_provider("/lose/mail")
        self.assert_pays(5001, "form-1", "pm_visa")
        self.cluster.pass_days(3)
        self.assertEqual(self.effects(5001), ["charge pm_visa", "mail 5001"])
        self.resolve("workflow-step:orders:mail:5001", "committed")
        rig.until("the order is shipped", lambda: self.run_timer() or self.state(5001) == "shipped")
        self.assert_shipped_once(5001, "pm_visa")

    def test_support_has_only_the_number(self):
        _, receipt = self.pay(7001, "form-1", "pm_visa")
        self.assert_pays(7002, "form-1", "pm_visa")
        found = self.cluster.json("key", "ls", "--search", "7001")["records"]
        keys = ["charge:7001", "workflow-step:orders:mail:7001", "workflow-step:orders:ship:7001", "workflow:orders:7001"]
        self.assertEqual(sorted((r["namespace"], r["key"], r["status"]) for r in found), [("shop", key, "committed") for key in keys])
        self.assertIn(receipt["payment"], self.cluster.run("key", "get", "charge:7001", "-n", "shop"))

    def assert_not_paid_again(self, order):
        """The shop forgets the payment before each try, and the provider has forgotten its ids."""
        for submission, card in ("form-1", "pm_visa"), ("form-2", "pm_amex"):
            self.empty_tables()
            self.assertEqual(self.pay(order, submission, card), ALREADY_PAID)
            self.assert_shipped_once(order, "pm_visa")

    def test_pay_again_after_9_days_and_after_400(self):
        self.assert_pays(8001, "form-1", "pm_visa")
        self.cluster.run("ns", "set", "forgets", "--retention", "7d")
        for days in 9, 391:
            with self.subTest(days=days):
                ordinary = ("exec", "-n", "forgets", "--key", f"ordinary-{days}", "--", "sh", "-c", "echo $$")
                first_run = self.cluster.run(*ordinary)
                self.cluster.pass_days(days)
                self.assertNotEqual(self.cluster.run(*ordinary), first_run, "a namespace with a retention has forgotten its key")
                self.assert_not_paid_again(8001)

    def test_pay_again_after_a_restore(self):
        self.assert_pays(9001, "form-1", "pm_visa")
        self.cluster.pass_days(30)
        self.cluster.run("backup", "save", "shop.onced")
        in_backup = len(self.provider.effects)
        self.assert_pays(9002, "form-1", "pm_visa")
        self.cluster.restore("shop.onced")
        self.addCleanup(self.cluster.run, "ns", "open", "default", "--reason", "nothing ran in it")
        self.assert_not_paid_again(9001)
        self.assertEqual(self.pay(9002, "form-2", "pm_amex"), PENDING)  # the namespace is held

        ran = "".join(f"{effect.key},committed\n" for effect in self.provider.effects[in_backup:])
        (self.folder / "ran.csv").write_text("key,verdict\n" + ran)
        self.cluster.run("import", "-n", "shop", "--stored", "--from", "ran.csv")
        self.cluster.run("ns", "open", "shop", "--reason", "all that ran is imported")
        self.assert_not_paid_again(9002)
        self.cluster.pass_days(30)
        for order in 9001, 9002:
            self.assert_not_paid_again(order)

    def test_the_provider_deduplicates_as_stripe_does(self):
        charge = Services(self.provider_url).charge
        first = charge("pm_visa", 1000, "id-1", "test:1")
        self.assertEqual(charge("pm_visa", 1000, "id-1", "test:1"), first)
        self.assertRaises(stripe.IdempotencyError, charge, "pm_amex", 1000, "id-1", "test:1")
        self.assertRaises(Declined, charge, "pm_empty_1", 1000, "id-2", "test:1")
        self.tell_provider("/top-up/pm_empty_1")
        self.assertRaises(Declined, charge, "pm_empty_1", 1000, "id-2", "test:1")
        self.addCleanup(setattr, self.provider, "clock", self.provider.clock)
        self.provider.clock = lambda: time.time() + self.cluster.ahead + 24 * 3600
        self.assertNotEqual(charge("pm_visa", 1000, "id-1", "test:1"), first)
        self.assertEqual(self.effects(1), ["charge pm_visa"] * 2)


if __name__ == "__main__":
    unittest.main()
