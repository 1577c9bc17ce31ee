"""A call is recognised after an upgrade of Python, which writes some values differently. It needs a
real cluster, at ONCED_ENDPOINTS."""

import enum
import secrets
import unittest
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any
from unittest import mock

import onced.celery
import pydantic
from onced import Conflict, Onced, Probe, Uncertain, canonical


class Kind(str, enum.Enum):
    REFUND = "refund"
    CAPTURE = "capture"


class Level(int, enum.Enum):
    HIGH = 2


class Named(str, enum.Enum):
    A = "a"

    def __str__(self):
        return "named"


class Tier(enum.IntEnum):
    GOLD = 1


class Access(enum.Flag):
    READ = 1
    WRITE = 2
    BOTH = 3
    ADMIN = 4


class Login(pydantic.BaseModel):
    source: Any


MAPPED = ip_address("::ffff:1.2.3.4")

#: a field of a template, its value, and the text that Python 3.10 or 3.12 made of it
KEYS = [
    ("{v}", Kind.REFUND, "refund"),
    ("{v}", Level.HIGH, "2"),
    ("{v}@shop", Kind.REFUND, "refund@shop"),
    ("{v!s}", Tier.GOLD, "Tier.GOLD"),
    ("{v}", Access.READ | Access.ADMIN, "Access.ADMIN|READ"),
    ("{v!s}", Access.BOTH | Access.ADMIN, "Access.ADMIN|BOTH|WRITE|READ"),
    ("{v!r}", Access.READ | Access.ADMIN, "<Access.ADMIN|READ: 5>"),
    ("{v}", Access(0), "Access.0"),
    ("{v}", MAPPED, "::ffff:102:304"),
    ("{v!r}", MAPPED, "IPv6Address('::ffff:102:304')"),
    ("{v}", [MAPPED], "[IPv6Address('::ffff:102:304')]"),
    ("{v!s}", MAPPED, "::ffff:102:304"),
    ("{v}", ip_network("::ffff:0:0/96"), "::ffff:0:0/96"),
    ("{v[0]}:{v[1]}", (Kind.REFUND, MAPPED), "refund:::ffff:102:304"),
    ("{v[0]}:{v[1]:x}", (Kind.REFUND, MAPPED), "refund:00000000000000000000ffff01020304"),
    ("{v[0]}:{v[1]}", (Kind.REFUND, MAPPED), "Kind.REFUND:::ffff:102:304"),
]

#: a request, and its content under Python 3.11
REQUESTS = [
    (MAPPED, {"$onced": "ip", "value": "::ffff:102:304"}),
    ([ip_interface("::ffff:1.2.3.4/120")], [{"$onced": "ip", "value": "::ffff:102:304/120"}]),
    (ip_address("::ffff:0.0.0.0%eth0"), {"$onced": "ip", "value": "::ffff:0:0%eth0"}),
    (Login(source=MAPPED), {"source": "::ffff:102:304"}),
]


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.client, self.runs = Onced(), []
        self.addCleanup(self.client.close)

    def pay(self, v):
        self.runs.append(v)
        return len(self.runs)

    def guarded(self, key, **options):
        return self.client.once(key=key, request=lambda v: None, **options)(self.pay)

    def test_a_record_under_the_former_key_is_replayed(self):
        for run, (field, value, text) in enumerate(KEYS, 1):
            with self.subTest(text):
                prefix = secrets.token_hex(8) + ":"
                self.assertEqual([self.guarded(prefix + "{v}")(text), self.guarded(prefix + field)(value)], [run, run])

    def test_a_task_of_a_caller_is_replayed(self):
        task = onced.celery.once(self.client, key=secrets.token_hex(8) + ":{v}", caller=lambda v: "ann")(self.pay)
        self.assertEqual([task("refund"), task(Kind.REFUND), task(Kind.CAPTURE)], [1, 1, 2])

    def test_new_work_has_the_key_that_this_python_forms(self):
        for field, value, text in ("{v}", Kind.REFUND, "Kind.REFUND"), ("{v}", MAPPED, "::ffff:1.2.3.4"), ("{v}@shop", Level.HIGH, "Level.HIGH@shop"):
            prefix = secrets.token_hex(8) + ":"
            run = self.guarded(prefix + field)(value)
            self.assertEqual(self.client.get(onced.stored_key(prefix + text))["response"], run)

    def test_a_value_whose_text_has_not_changed_has_no_former_key(self):
        for field, value, other in ("{v}", Named.A, "a"), ("{v!s}", Kind.REFUND, "refund"), ("{v}", "::ffff:1.2.3.4", "::ffff:102:304"):
            prefix = secrets.token_hex(8) + ":"
            self.assertNotEqual(self.guarded(prefix + "{v}")(other), self.guarded(prefix + field)(value))

    def test_an_uncertain_record_under_the_former_key_is_named_and_probed(self):
        prefix = secrets.token_hex(8) + ":"
        with self.assertRaises(Uncertain):
            self.client.once(key=prefix + "refund", operation="pay", request=lambda: None)(lambda: 1 / 0)()
        with self.assertRaises(Uncertain) as raised:
            self.guarded(prefix + "{v}")(Kind.REFUND)
        self.assertEqual(raised.exception.key, prefix + "refund")
        probe = Probe(lambda record: {"verdict": "committed", "response": record["key"]})
        self.assertEqual((self.guarded(prefix + "{v}", probe=probe)(Kind.REFUND), self.runs), (prefix + "refund", []))

    def test_a_record_under_the_former_key_may_have_a_former_operation(self):
        key = secrets.token_hex(8) + ":{v}"
        self.guarded(key, operation="old")("refund")
        self.assertRaises(Conflict, self.guarded(key), Kind.REFUND)
        self.assertEqual(self.guarded(key, former_operations=["old"])(Kind.REFUND), 1)

    def test_a_record_with_the_former_digest_of_an_address_is_replayed(self):
        for run, (request, content) in enumerate(REQUESTS, 1):
            pay = self.client.once(key=secrets.token_hex(8))(self.pay)
            with mock.patch("onced._nodes._DIGEST_VERSION", {}):
                self.assertEqual(pay(content), run)
            self.assertEqual(pay(request), run)
            self.assertRaises(Conflict, pay, ip_address("::ffff:1.2.3.5"))

    def test_the_former_digest_is_the_one_that_python_3_11_sent(self):
        self.assertEqual(canonical.hex_address_digest({"v": MAPPED}), "sha256-242017b87b99b05fabe01a4e876a20445f1bf52da1d100e6821bc8c0a9d02713")


if __name__ == "__main__":
    unittest.main()
