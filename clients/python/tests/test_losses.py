"""A retry gets all the content of the first result, or NotReplayable."""

import collections
import dataclasses
import datetime
import enum
import math
import types
import unittest
import uuid
import zoneinfo
from decimal import Decimal
from typing import Annotated, Any

import oncedtest
import pydantic
import stripe
from onced import Failed, NotReplayable
from support import capture_warnings
from werkzeug.datastructures import MultiDict

PYDANTIC_2 = hasattr(pydantic.BaseModel, "model_dump")
SECRET = pydantic.SecretStr("DE02 1203")
Colour = enum.Enum("Colour", {"RED": "red"})


class Payout(pydantic.BaseModel):
    account: pydantic.SecretStr = pydantic.Field(alias="iban")
    day: datetime.date = datetime.date(2026, 1, 2)


class Envelope(pydantic.BaseModel):
    content: Any


class Login(pydantic.BaseModel):
    user: str
    pin: pydantic.SecretStr = pydantic.Field(exclude=True)
    _trace: str = pydantic.PrivateAttr("t")


class Quote(pydantic.BaseModel):
    limit: float | None
    rate: Decimal


@dataclasses.dataclass(frozen=True)
class Box:
    content: object


@dataclasses.dataclass
class Invoice:
    net: object

    def __post_init__(self):
        self.lines = ["book"]


class Money(Decimal):
    pass


class Cents(int):
    pass


class Nanoseconds(datetime.datetime):
    def isoformat(self):
        return "2026-01-02T03:04:05.000000001"


class Page(list):
    pass


class Answer(dict):
    pass


@dataclasses.dataclass
class Line:
    price: object
    colour: Colour | None = None


@dataclasses.dataclass
class Refund(Line):
    reason: str = "late"


@dataclasses.dataclass(frozen=True)
class Cart:
    lines: list[Line]
    by_id: dict[str, tuple[uuid.UUID, Box | Line]]
    quote: Quote | None = None
    count: int = dataclasses.field(init=False, default=0)


def in_euros(amount):
    amount.currency = "EUR"
    return amount


class Results(unittest.TestCase):
    def call_twice(self, value, **options):
        """Returns what the first call gives, what it warns of, and what a retry gives or raises."""
        runs = []
        client = oncedtest.Cluster().client()
        pay = client.once(key="pay-7001", **options)(lambda: runs.append(1) or value)
        with capture_warnings() as warnings:
            first = pay()
        try:
            retry = pay()
        except NotReplayable as e:
            self.assertNotIn("response", client.get("pay-7001"))
            retry = e
        self.assertEqual(runs, [1])
        return first, "\n".join(warnings), retry

    def assert_not_replayed(self, value, first_gets, named, **options):
        with self.subTest(value=value, **options):
            first, warnings, retry = self.call_twice(value, **options)
            self.assertEqual(first, first_gets)
            self.assertRegex(warnings, f"NotReplayable: .*{named}")
            self.assertNotIn("DE02", warnings)
            self.assertIsInstance(retry, NotReplayable)
            self.assertEqual(retry.redacted, [])

    def test_a_secret_reaches_the_first_caller_and_its_mask_is_not_replayed(self):
        payout, plain = Payout(iban=SECRET), {"account": SECRET, "day": "2026-01-02"}
        self.assert_not_replayed(payout, plain, "SecretStr")
        self.assert_not_replayed(payout, payout, "SecretStr", returns=Payout)
        self.assert_not_replayed(Box([{"a": payout}]), {"content": [{"a": plain}]}, "SecretStr")
        self.assert_not_replayed({"a": payout, "b": Decimal(1)}, {"a": plain, "b": Decimal(1)}, "SecretStr", returns=dict)
        self.assert_not_replayed(Envelope(content=[pydantic.SecretBytes(b"DE02")]), {"content": [pydantic.SecretBytes(b"DE02")]}, "SecretBytes")
        for value in SECRET, Box(SECRET), {SECRET}, {SECRET: 1}, types.SimpleNamespace(a=SECRET), (payout, Decimal(1)):
            self.assert_not_replayed(value, value, "SecretStr")

    def test_a_failure_with_a_secret_stays_a_failure(self):
        @oncedtest.Cluster().client().once(key="pay-7001")
        def pay():
            raise Failed("closed", {"account": SECRET})

        for response in {"account": SECRET}, None:
            with capture_warnings(), self.assertRaisesRegex(Failed, "closed") as raised:
                pay()
            self.assertEqual(raised.exception.response, response)

    def test_content_that_only_the_first_caller_would_have_is_not_replayed(self):
        for value, named in (
            (in_euros(Money("10.50")), "Money.currency"), ({"total": in_euros(Cents(5))}, "Cents.currency"), (Invoice(Decimal(1)), "Invoice.lines"),
            ({Box(1)}, "set"), ({Box(1): 2}, "dict"), ({Colour.RED, "red"}, "set"), (MultiDict([("to", "a"), ("to", "b")]), "MultiDict"),
            (Nanoseconds(2026, 1, 2), "Nanoseconds"), (datetime.time(3, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin")), "time"),
        ):
            self.assert_not_replayed(value, value, named)

    def test_conversions_and_exclusions_are_replayed(self):
        login = Login(user="ann", pin=SECRET)
        for value, retry_gets in (
            (login, {"user": "ann"}), ([login, Decimal(1)], [{"user": "ann"}, Decimal(1)]), (Invoice(1), {"net": 1}),
            (Envelope(content="**********"), {"content": "**********"}), (Payout(iban=""), {"account": "", "day": "2026-01-02"}),
            (Box((Money(1), Cents(2), Colour.RED)), {"content": (Decimal(1), 2, "red")}),
            (MultiDict([("to", "a")]), {"to": "a"}), ((uuid.UUID(int=7),), [str(uuid.UUID(int=7))]), ({Colour.RED}, {"red"}),
            ({"$onced": Decimal(1)}, {"$onced": Decimal(1)}), (collections.Counter([7, 7]), {7: 2}), (Envelope(content={3}), {"content": [3]}),
        ):
            with self.subTest(value):
                self.assertEqual(self.call_twice(value)[2], retry_gets)
        invoice = Invoice(Decimal(1))
        self.assertEqual(self.call_twice(invoice, returns=lambda fields: Invoice(**fields)), (invoice, "", invoice))

    def test_the_numbers_of_a_model_are_stored_exactly(self):
        quote = Quote(limit=math.inf, rate=Decimal("0.123456789012345678901"))
        self.assertEqual(self.call_twice(quote, returns=Quote), (quote, "", quote))
        plain = {"content": [-math.inf]}
        first, warning, retry = self.call_twice(Envelope(content=[-math.inf]))
        self.assertEqual((dict(first), retry), (plain, plain))
        if hasattr(Envelope, "model_fields"):  # pydantic 1 writes the number itself, so its first caller keeps the model
            self.assertEqual((first, warning), (plain, ""))
        for options in {}, {"returns": Envelope}:
            self.assertTrue(math.isnan(dict(self.call_twice(Envelope(content=math.nan), **options)[2])["content"]))

    def test_keys_that_collide_in_a_model_are_not_replayed(self):
        value = Envelope(content={1: "a", "1": "b"})
        self.assert_not_replayed(value, dict(value), "keys")
        self.assert_not_replayed(value, value, "keys", returns=Envelope)
        self.assertEqual(self.call_twice(Envelope(content={1: "a"}), returns=Envelope)[2].content, {"1": "a"})

    def test_the_attributes_of_a_list_or_dict_reach_the_first_caller(self):
        for value in in_euros(Page([1])), in_euros(Answer(a=1)):
            self.assert_not_replayed(value, value, "currency")
            self.assertEqual(self.call_twice(Box(value))[0]["content"].currency, "EUR")
            self.assertEqual(self.call_twice(Box(value), returns=Box)[0].content.currency, "EUR")
        self.assertEqual(self.call_twice(in_euros(Page([1])), returns=list), ([1], "", [1]))
        self.assertEqual(self.call_twice(Page([1])), ([1], "", [1]))

    def test_returns_builds_a_dataclass(self):
        for price in 1, Decimal("1.10"):
            cart = Cart([Line(price, Colour.RED)], {"a": (uuid.UUID(int=7), Line(2))}, Quote(limit=1, rate=2))
            object.__setattr__(cart, "count", 1)
            self.assertEqual(self.call_twice(cart, returns=Cart), (cart, "", cart))
        for value in Box("a"), {"content": "a"}, "a":
            self.assertEqual(self.call_twice(value, returns=Box), (Box("a"), "", Box("a")))
        self.assertEqual(self.call_twice(None, returns=Box), (None, "", None))
        self.assertEqual(self.call_twice(Invoice(1), returns=Invoice)[2].lines, ["book"])
        wrapper, fields = dataclasses.make_dataclass("Wrapper", [("data", dict)]), {"data": [], "more": True}
        self.assertEqual(self.call_twice(fields, returns=wrapper)[2].data, fields)
        pair = collections.namedtuple("Pair", "id amount")(1, Decimal(2))
        self.assertEqual(self.call_twice(pair, returns=type(pair))[2].amount, 2)
        self.assertRaisesRegex(TypeError, "name one model", oncedtest.Cluster().client().once, key="pay-7001", returns=Box | Line)

    def test_a_dataclass_that_cannot_be_built_again_is_not_replayed(self):
        @dataclasses.dataclass
        class Charge:
            cents: int

            def __post_init__(self):
                self.cents *= 100

        for value, named in (Charge(5), "Charge.cents"), (Cart([Refund(1)], {}), "Refund.reason"), (Box(in_euros(Page())), "Page.currency"):
            self.assert_not_replayed(value, value, named, returns=type(value))

    @unittest.skipUnless(PYDANTIC_2, "the validators of pydantic 2")
    def test_a_validator_does_not_change_a_finished_model(self):
        cents = Annotated[int, pydantic.AfterValidator(lambda n: n * 100)]
        charge = pydantic.create_model("Charge", n=(cents, ...))
        limited = pydantic.create_model("Limited", n=(cents, pydantic.Field(lt=1000)))
        batch = pydantic.create_model("Batch", charges=(list[charge], ...))
        for value in charge(n=5), limited(n=5), batch(charges=[charge(n=5)]), pydantic.RootModel[list[cents]]([5]):
            self.assert_not_replayed(value, value, "built again|ValidationError", returns=type(value))
        self.assert_not_replayed({"charges": [charge(n=5)]}, batch(charges=[{"n": 5}]), "Charge.n", returns=batch)
        self.assertEqual(self.call_twice({"n": 5}, returns=charge), (charge(n=5), "", charge(n=5)))

    @unittest.skipUnless(PYDANTIC_2, "the serializers of pydantic 2")
    def test_what_an_author_converts_is_replayed(self):
        class Report(pydantic.BaseModel):
            rate: Annotated[Decimal, pydantic.PlainSerializer(lambda rate: f"{rate:.2f}")] = Decimal("1.234")
            label: Annotated[str, pydantic.PlainSerializer(lambda label: f"#{label}")] = "a"
            days: Annotated[set[datetime.date], pydantic.PlainSerializer(lambda days: [min(days)])] = {datetime.date.min, datetime.date.max}
            code: Annotated[str, pydantic.AfterValidator(str.upper)]
            note: str = pydantic.Field("", exclude=True)
            limit: Annotated[float | None, pydantic.PlainSerializer(lambda _: None)] = math.inf

        first, warnings, retry = self.call_twice(Report(code="eur", note="n"), returns=Report)
        self.assertEqual((first, warnings, retry.rate, retry.label), (retry, "", Decimal("1.23"), "#a"))
        self.assertIsNone(self.call_twice(Report(code="eur"))[2]["limit"])

    @unittest.skipUnless(PYDANTIC_2, "the serializers of pydantic 2")
    def test_what_a_serializer_does_to_a_model(self):
        class Revealing(Payout):
            @pydantic.field_serializer("account")
            def reveal(self, secret):
                return secret.get_secret_value()

        class Renaming(Payout):
            rename = pydantic.model_serializer(lambda self: {"to": [self.account]})

        class Strict(Payout):
            model_config = {"strict": True}

        class Base(pydantic.BaseModel):
            id: int

        class Card(Base):
            last4: str

        class Order(pydantic.BaseModel):
            payment: Base

        self.assertEqual(self.call_twice(Revealing(iban=SECRET))[2]["account"], "DE02 1203")
        self.assert_not_replayed(Renaming(iban=SECRET), Renaming(iban=SECRET), "SecretStr")
        self.assert_not_replayed(Strict(iban=SECRET), Strict(iban=SECRET), "SecretStr", returns=Strict)
        order = Order(payment=Card(id=1, last4="4242"))
        self.assert_not_replayed([order, Decimal(1)], [order, Decimal(1)], "Card.last4")
        self.assert_not_replayed(order, order, "Card.last4", returns=Order)
        self.assertEqual(self.call_twice(order.payment, returns=Base), (Base(id=1), "", Base(id=1)))
        self.assertEqual(self.call_twice(order), ({"payment": {"id": 1}}, "", {"payment": {"id": 1}}))

    def test_an_object_of_stripe_is_replayed_only_as_a_dict(self):
        fields = {"id": "in_1", "object": "invoice", "lines": {"object": "list", "data": [{"id": "il_1", "quantity_decimal": "1.5"}]}}
        invoice = stripe.Invoice.construct_from(fields, "a key")
        self.assert_not_replayed(invoice, invoice, "Invoice")
        self.assertEqual(self.call_twice(invoice.to_dict()), (invoice.to_dict(), "", invoice.to_dict()))


if __name__ == "__main__":
    unittest.main()
