"""Keys, requests and results of wrapped functions, with a cluster at ONCED_ENDPOINTS."""

import asyncio
import collections
import dataclasses
import datetime
import decimal
import fractions
import ipaddress
import json
import pathlib
import pickle
import random
import secrets
import types
import unittest
import uuid
import zoneinfo
from decimal import Decimal
from typing import Dict, List, Optional, Set, Union

import pydantic
from onced import AsyncOnced, Conflict, Failed, NotReplayable, Onced, Refused, _tags, attempt, canonical, stored_key
from onced._guard import answers
from onced._results import Result
from onced._values import Verbatim
from onced.web import Request
from werkzeug.datastructures import MultiDict

VECTORS = json.loads((pathlib.Path(__file__).parents[2] / "vectors/values.json").read_text())
NAMES = {name: getattr(m, name) for m in (collections, datetime, decimal, fractions, ipaddress, pathlib, uuid, zoneinfo) for name in dir(m)
         if not isinstance(getattr(m, name), types.ModuleType)}  # uuid.time would hide datetime.time
client = Onced()


def tearDownModule():
    client.close()


def guard_with_new_key(function, **options):
    key = secrets.token_hex(8)
    return key, client.once(key=key, operation=key, **options)(function)


def guarded_function_returning(value, **options):
    return guard_with_new_key(lambda: value, **options)


def refusal_of(work):
    with unittest.TestCase().assertRaises(NotReplayable) as raised:
        work()
    return raised.exception


def vector_examples(kind):
    return [(eval(row["python"], NAMES), row["json"]) for row in VECTORS[kind] if "python" in row]


class Line(pydantic.BaseModel):
    unit_price: Decimal = pydantic.Field(alias="unitPrice")


class Note(pydantic.BaseModel):
    full_text: str = pydantic.Field(alias="fullText")


class Receipt(pydantic.BaseModel):
    charge_id: str = pydantic.Field("", alias="chargeId")
    lines: List[Union[Note, Line]]
    by_day: Optional[Dict[datetime.date, Line]] = pydantic.Field(alias="byDay")


class Payout(pydantic.BaseModel):
    accounts: Dict[int, List[pydantic.SecretStr]] = {}
    numbers: Set[int] = set()
    scan: bytes = b""


class Results(unittest.TestCase):
    def test_results_are_stored_with_the_type_tags_of_the_shared_vectors(self):
        for value, written in vector_examples("results"):
            with self.subTest(written):
                key, work = guarded_function_returning(value)
                self.assertEqual(repr(work()), repr(value))
                self.assertEqual(repr(_tags.decode_type_tags(written)), repr(value))
                if "password" in repr(value):
                    self.assertEqual(refusal_of(work).stored, {**value, "password": "[REDACTED]"})
                else:
                    self.assertEqual(repr(work()), repr(value))
                self.assertEqual(json.dumps(client.get(key)["response"]).replace("[REDACTED]", "b"), json.dumps(written))

    def test_type_tags_written_by_javascript_are_decoded(self):
        self.assertEqual(_tags.decode_type_tags(_tags.tag("bigint", "-9007199254740993")), -9007199254740993)
        self.assertEqual(_tags.decode_type_tags(_tags.tag("datetime", "1970-01-01T00:00:01.5Z")).timestamp(), 1.5)
        for data in *VECTORS["data"], _tags.tag("set", [{"id": 1}]), _tags.tag("map", [[1, "a"], [True, "b"]]):
            self.assertEqual(_tags.decode_type_tags(data), data)

    def test_a_number_that_another_language_has_recorded_is_not_rounded(self):
        floats = "0.1", "0.10000000000000001", "1.0E23", "4.9E-324", "-0.0", "10.500000000000000000", "0.30000000000000004"
        longer = "1.000000000000000001", "-9007199254740993.5", "1e400", "1e-400"
        key, work = guard_with_new_key(self.fail)
        text = f"[{','.join(floats + longer)}]".encode()
        with client.claim(key, operation=key, request={}) as claim:
            claim.commit(Result({"response": Verbatim(text)}, None))
        self.assertEqual(repr(work()), repr([*map(float, floats), *map(Decimal, longer)]))
        body = answers.replay(client.get(key), Request("POST", "/", "", [], b"")).body
        self.assertTrue(body.endswith(f"{','.join(longer)}]".encode()), body)

    def test_no_tag_breaks_a_replay(self):
        rng, kinds = random.Random(1), [row["type"] for row in VECTORS["types"]]

        def random_tagged_value(depth):
            if depth and rng.random() < 0.7:
                tag = {"$onced": rng.choice(kinds), "value": random_tagged_value(depth - 1), rng.choice(["as", "zone"]): random_tagged_value(0)}
                return rng.choice([tag, [random_tagged_value(depth - 1) for _ in range(rng.randrange(4))]])
            return rng.choice([None, 0, 1.5, "", "1/0", "sNaN", "1e99", "../x", "2026-01-02", "tuple", "\0", {}, {"a": 1}, []])

        for _ in range(5000):
            self.assertEqual(_tags.decode_type_tags({"id": 7, "more": random_tagged_value(3)})["id"], 7)

    def test_a_failure_keeps_its_values(self):
        def decline():
            raise Failed("declined", {"limit": Decimal("10.50")})

        _, work = guard_with_new_key(decline)
        for _ in range(2):
            with self.assertRaises(Failed) as raised:
                work()
            self.assertEqual(raised.exception.response, {"limit": Decimal("10.50")})

    def test_the_first_call_warns_if_a_replay_differs(self):
        price = dataclasses.make_dataclass("Price", ["amount"])(Decimal(1))
        circle = []
        circle.append(circle)
        for value, word, again in (
            (price, "Price", {"amount": 1}), ({"secret": "s"}, "/secret", None), ("x" * (1 << 20), "1 MiB of encoded bytes", None),
            ("x" * 262_143, "max-response-bytes", None), (circle, "not kept", None), ("\ud800", "not kept", None),
        ):
            _, work = guarded_function_returning(value)
            with self.assertLogs("onced") as logged:
                first = work()
            self.assertIn(word, logged.output[0])
            self.assertTrue(first is value or first == value)
            self.assertEqual(work(), again) if again else self.assertRaises(NotReplayable, work)
        _, work = guarded_function_returning(price, returns=lambda fields: type(price)(**fields))
        self.assertEqual([work(), work()], [price, price])

    def test_a_redacted_result_is_an_error_that_has_the_rest(self):
        payment = {"amount": Decimal("10.50"), "client_secret": "s"}
        key, work = guarded_function_returning(payment, returns=dict)
        self.assertEqual(work(), payment)

        async def call_async():
            async with AsyncOnced() as other:
                await other.once(key=key, operation=key)(lambda: self.fail())()

        for retry in work, client.claim(key, operation=key, request={}).__enter__, lambda: asyncio.run(call_async()):
            error = pickle.loads(pickle.dumps(refusal_of(retry)))
            self.assertEqual((error.key, error.stored, error.redacted), (key, {**payment, "client_secret": "[REDACTED]"}, ["/client_secret"]))

    def test_a_redacted_failure_stays_a_failure(self):
        def decline():
            raise Failed("declined", {"secret": "s"})

        _, work = guard_with_new_key(decline)
        for _ in range(2):
            self.assertRaisesRegex(Failed, "declined", work)

    def test_a_model_is_built_from_field_names(self):
        line = Line(unitPrice="10.5")
        for receipt in Receipt(chargeId="ch_1", lines=[line, Note(fullText="thanks")], byDay=None), Receipt(lines=[], byDay={"2026-01-02": line}):
            _, work = guarded_function_returning(receipt, returns=Receipt)
            self.assertEqual([work(), work()], [receipt, receipt])


class Requests(unittest.TestCase):
    def test_request_digests_match_the_shared_vectors(self):
        for value, written in vector_examples("requests"):
            self.assertEqual(canonical.digest(value), canonical.former_digest(written), written)

    def test_requests_are_compared_by_content(self):
        for first, same, other in (
            (Decimal("10.50"), Decimal("10.5"), Decimal("10.5" + "0" * 40 + "1")), ({0, 8}, frozenset([8, 0]), [0, 8]),
            ({1: "a", 2: "b"}, {2: "b", 1: "a"}, {"1": "a", "2": "b"}), (collections.deque([1, 2]), (1, 2), collections.deque([2, 1])),
            (types.SimpleNamespace(a=1), {"a": 1}, types.SimpleNamespace(a=2)), [MultiDict([("to", "a"), ("to", b)]) for b in "bbc"],
            [Payout(accounts={1: [a]}) for a in "aab"], [Payout(numbers=n) for n in ([0, 8], [8, 0], [8])],
            [Payout(scan=bytes([n])) for n in (255, 255, 254)], [pydantic.SecretBytes(b) for b in (b"a", b"a", b"b")],
        ):
            with self.subTest(first):
                _, pay = guard_with_new_key(lambda what: secrets.token_hex(4))
                self.assertEqual(pay(first), pay(same))
                self.assertRaises(Conflict, pay, other)

    def test_a_request_that_cannot_be_hashed_claims_nothing(self):
        key, pay = guard_with_new_key(self.fail)
        for value in object(), iter([1]), Decimal("NaN"):
            self.assertRaisesRegex(Refused, "invalid_request", pay, value)
        self.assertRaisesRegex(Refused, "not_found", client.get, key)


class Keys(unittest.TestCase):
    def test_any_printable_id_makes_a_key(self):
        for key in "pay:{id}", lambda id: f"pay:{id}":
            pay = client.once(key=key)(lambda id: attempt().key)
            for id in 0, "ann@example.com", "Zoë 1", "a/" * 300, datetime.datetime(2026, 1, 2), "************4242":
                self.assertEqual(pay(id), stored_key(f"pay:{id}"))

    def test_a_key_from_an_empty_or_non_identifying_value_is_refused(self):
        for key in "pay:{msg}", lambda msg: f"pay:{msg}":
            pay = client.once(key=key, request=lambda msg: None)(self.fail)
            for id in "", " ", object(), [object()], guard_with_new_key, (x for x in ""), pydantic.SecretStr("a"), "Order object (None)", "a\n":
                self.assertRaises((Refused, ValueError), pay, id)
        self.assertRaisesRegex(Refused, "set", client.once(key="pay:{msg}")(self.fail), {"a", "b"})
        self.assertRaisesRegex(Refused, "stored_key", client.once(key="payment:%s")(self.fail))


if __name__ == "__main__":
    unittest.main()
