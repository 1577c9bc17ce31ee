"""Unit tests of the shop, with a cluster in memory. In the root of the repository:

PYTHONPATH=clients/python:clients/recipes python examples/fastapi/test_shop.py
"""

import tempfile
import time
import unittest
from unittest import mock

import oncedtest
from onced import Unavailable
from services import Declined, Services
from shop import WINDOW, Shop
from store import Store


class ShopTest(unittest.TestCase):
    def setUp(self):
        self.cluster = oncedtest.Cluster()
        self.services = mock.Mock(Services)
        self.services.charge.return_value = "pi_1"

    def new_shop(self):
        """Returns a shop whose tables know order 7001, and no payment of it."""
        store = Store(self.enterContext(tempfile.TemporaryDirectory()) + "/shop.db")
        store.place(7001, 1000)
        return Shop(self.cluster.client(), store, self.services)

    def test_pay_again_after_400_days(self):
        self.assertEqual(self.new_shop().pay(7001, "form-1", "pm_visa")["status"], "paid")
        self.cluster.advance(400 * 24 * 3600)
        self.assertEqual(self.new_shop().pay(7001, "form-2", "pm_visa")["status"], "already paid")
        self.services.charge.assert_called_once()

    def test_a_cluster_that_forgets_charges_again(self):
        self.cluster = oncedtest.Cluster(keep_forever=False)
        self.new_shop().pay(7001, "form-1", "pm_visa")
        self.cluster.advance(9 * 24 * 3600)
        self.new_shop().pay(7001, "form-2", "pm_visa")
        self.assertEqual(self.services.charge.call_count, 2)

    def test_a_submission_that_met_a_conflict_is_never_sent(self):
        shop = self.new_shop()
        self.services.charge.side_effect = [TimeoutError, Declined, "pi_1"]
        self.assertEqual(shop.pay(7001, "form-1", "pm_empty")["status"], "pending")
        self.cluster.advance("1m")
        self.assertEqual(shop.pay(7001, "form-2", "pm_visa")["status"], "not charged")
        self.cluster.advance("9000h")
        self.resolve(shop, "not_applied")
        self.cluster.advance("48h")  # the released key is gone, and would accept any request
        shop.retry()
        self.assertEqual(shop.pay(7001, "form-2", "pm_visa")["status"], "not charged")
        self.assertEqual([call.args[0] for call in self.services.charge.call_args_list], ["pm_empty"] * 2)

    def test_a_submission_without_a_response_is_sent_again_only_within_the_window(self):
        for waited, charges in (WINDOW + 1, 0), (WINDOW - 60, 1):
            shop = self.new_shop()
            with mock.patch.object(shop, "_charge", side_effect=Unavailable("idempotency_unavailable")):
                self.assertEqual(shop.pay(7001, "form-1", "pm_visa")["status"], "pending")
            with mock.patch("shop.time", time=mock.Mock(return_value=time.time() + waited)):
                shop.retry()
            self.assertEqual((self.services.charge.call_count, shop.store.unsettled()), (charges, []))

    def test_an_order_ships_after_any_verdict_that_it_was_paid(self):
        for waited, response in (60, None), (60, {"id": "pi_1"}), (2 * WINDOW, None):
            with self.subTest(waited=waited, response=response):
                self.setUp()
                shop = self.new_shop()
                self.services.charge.side_effect = TimeoutError
                shop.pay(7001, "form-1", "pm_visa")
                self.cluster.advance(waited)
                self.resolve(shop, "committed", response)
                with mock.patch("shop.time", time=mock.Mock(side_effect=lambda waited=waited: time.time() + waited)):
                    shop.retry()
                self.assertEqual((self.services.charge.call_count, self.services.ship.call_count), (1, 1))

    def resolve(self, shop, verdict, response=None):
        token = shop.client.get("charge:7001")["token"]
        shop.client.resolve("charge:7001", token, verdict, actor="alice", reason="checked", response=response, all_attempts=True)


if __name__ == "__main__":
    unittest.main()
