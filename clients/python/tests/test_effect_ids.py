"""The effect id with a suffix, a missing effect id, and a decline."""

import dataclasses
import unittest

import oncedtest
from onced import Conflict, NotStarted, Uncertain, attempt
from support import capture_warnings


class EffectIds(unittest.TestCase):
    def setUp(self):
        self.cluster = oncedtest.Cluster()
        self.client = self.cluster.client()

    def test_a_redrive_sends_the_same_id_and_suffix(self):
        sent = []

        @self.client.once(key="charge:{order}", redrive_for="1h")
        def charge(order):
            sent.append((attempt().effect_id, attempt().effect_id_with(), attempt().effect_id_with("-mail")))
            raise TimeoutError

        with capture_warnings() as warnings:
            for _ in range(2):
                self.assertRaises(Uncertain, charge, 7001)
                self.cluster.advance("5s")
        effect_id = sent[0][0]
        self.assertRegex(effect_id, "^[0-9a-f]{32}$")
        self.assertEqual(sent, [(effect_id, effect_id, effect_id + "-mail")] * 2)
        self.assertEqual([line for line in warnings if "effect_id" in line], [])

    def test_without_an_id_the_key_is_not_released(self):
        inner = self.client.once(key="inner-7001", operation="inner")(lambda: attempt().effect_id_with("-charge"))
        outer = self.client.once(key="outer-7001", operation="outer", redrive_for="1h")(lambda: inner())
        with self.assertRaises(Uncertain) as raised:
            outer()
        self.assertIs(type(raised.exception.__cause__.__cause__), RuntimeError)
        self.assertIn("redrive_for", str(raised.exception.__cause__.__cause__))
        self.assertEqual(self.cluster.status("inner-7001"), "uncertain")

    def test_reading_a_missing_id_warns_once(self):
        charge = self.client.once(key="charge:{order}", operation="reads")(lambda order: attempt().effect_id or f"own-{order}")
        with capture_warnings() as warnings:
            self.assertEqual([charge(7001), charge(7002)], ["own-7001", "own-7002"])
        self.assertEqual(len(warnings), 1)
        self.assertRegex(warnings[0], r"test_effect_ids.py:\d+ .*redrive_for")

    def test_logging_an_attempt_does_not_warn(self):
        look = self.client.once(key="look-7001", operation="logs")(lambda: [repr(attempt()), dataclasses.asdict(attempt())["effect_id"]])
        with capture_warnings() as warnings:
            shown, effect_id = look()
        self.assertIn("effect_id=None", shown)
        self.assertEqual((effect_id, warnings), (None, []))

    def test_a_decline_frees_the_key_for_another_card(self):
        @self.client.once(key="charge:{order}")
        def pay(order, card):
            if card != "good":
                raise NotStarted("declined", unbound=card == "declined")
            return card

        self.assertRaises(NotStarted, pay, 7001, "declined")
        self.assertEqual(pay(7001, "good"), "good")
        self.assertRaises(NotStarted, pay, 7002, "unreachable")
        self.assertRaises(Conflict, pay, 7002, "good")


if __name__ == "__main__":
    unittest.main()
