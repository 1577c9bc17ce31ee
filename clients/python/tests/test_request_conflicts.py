"""Of two requests that differ and share a key, the second is never replayed as the first."""

import collections
import contextlib
import dataclasses
import enum
import functools
import os
import random
import threading
import unittest
import uuid
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any, Dict, FrozenSet, List, Optional

import oncedtest
import pydantic
from onced import Conflict, NotStarted, Refused, Uncertain, canonical
from werkzeug.datastructures import MultiDict

SEED = int(os.environ.get("SEED", "1"))
V2 = hasattr(pydantic, "field_serializer")


@dataclasses.dataclass
class Capture:
    iban: Any


@dataclasses.dataclass
class Void:
    iban: Any


@dataclasses.dataclass
class Refund:
    iban: Any
    reason: Optional[str] = None


@dataclasses.dataclass
class Party:
    holder: str = "A"


@dataclasses.dataclass
class Initialised:
    account: dataclasses.InitVar[Any]

    def __post_init__(self, account):
        self._iban = account


class Undecorated(Party):
    def __init__(self, iban):
        self.iban = iban


class Slotted(Party):
    __slots__ = ("iban",)

    def __init__(self, iban):
        self.iban = iban


class Money(Decimal):
    pass


def money_with_iban(iban):
    amount = Money(10)
    amount.iban = iban
    return amount


class Basket(collections.UserList):
    def __init__(self, iban):
        super().__init__()
        self.iban = iban


class Bank:
    def __init__(self, iban):
        self.iban = iban


class Plain(pydantic.BaseModel):
    iban: Any = None


class Excluded(pydantic.BaseModel):
    iban: Any = pydantic.Field(None, exclude=True)


class Private(pydantic.BaseModel):
    _iban = pydantic.PrivateAttr(None)


def model_with_private_iban(iban):
    model = Private()
    model._iban = iban
    return model


class Secret(pydantic.BaseModel):
    iban: pydantic.SecretStr


class Destination(pydantic.BaseModel):
    holder: str = "A"


class Account(Destination):
    iban: Any = None


class Payout(pydantic.BaseModel):
    to: List[Destination]


class Payouts(pydantic.BaseModel):
    by_day: Dict[int, Destination]


class Day(pydantic.BaseModel):
    at: datetime
    if V2:
        _day = pydantic.field_serializer("at")(lambda self, at: at.strftime("%Y"))
    else:
        Config = type("Config", (), {"json_encoders": {datetime: lambda at: at.strftime("%Y")}})


# Each makes a request of a text. Those in HIDING do not let the digest see all of it.
HIDING = {
    "Initialised._iban": Initialised, "Undecorated.iban": Undecorated, "Slotted.iban": Slotted, "Money.iban": money_with_iban,
    "Excluded.iban": lambda iban: Excluded(iban=iban), "Private._iban": model_with_private_iban,
    "Private._iban of any class": lambda iban: model_with_private_iban(Bank(iban)), "Basket.iban": Basket,
    "Day.at": lambda iban: Day(at=datetime(2030, 1, 1) + timedelta(minutes=sum(iban.encode()))),
}
SHOWING = {
    "text": str, "dict": lambda iban: {"iban": iban}, "dict with None": lambda iban: {"iban": iban, "reason": None},
    "Capture": Capture, "Void": Void, "Refund": Refund, "Refund with a reason": lambda iban: Refund(iban, "late"),
    "Plain": lambda iban: Plain(iban=iban), "Secret": lambda iban: Secret(iban=iban), "mask": lambda iban: {"iban": "*" * 10, "of": iban},
    "list": lambda iban: [iban], "set": lambda iban: {iban}, "form": lambda iban: MultiDict([("iban", iban), ("iban", "DE99")]),
}

if V2:
    class Masked(pydantic.BaseModel):
        iban: str
        _mask = pydantic.field_serializer("iban")(lambda self, iban: iban[:2] + "****")

    class Summarised(pydantic.BaseModel):
        iban: str
        _text = pydantic.model_serializer(lambda self: "a payout")

    class Shortened(pydantic.BaseModel):
        ibans: List[str]
        _first = pydantic.field_serializer("ibans")(lambda self, ibans: ibans[:1])

    class Shares(pydantic.BaseModel):
        by_iban: Dict[pydantic.SecretStr, int]

    HIDING["Shares.by_iban"] = lambda iban: Shares(by_iban={iban: 10})
    HIDING.update({"Masked.iban": lambda iban: Masked(iban=iban), "Summarised.iban": lambda iban: Summarised(iban=iban),
                   "Shortened.ibans": lambda iban: Shortened(ibans=["DE00", iban])})
(HIDING if V2 else SHOWING)["Account.iban"] = lambda iban: Payout(to=[Account(iban=iban)])
(HIDING if V2 else SHOWING)["Account.iban by day"] = lambda iban: Payouts(by_day={1: Account(iban=iban)})

WRAPPERS = (lambda request: request, lambda request: [1, request], lambda request: {"order": request}, Capture, lambda request: {7: request})


class RequestPairs(unittest.TestCase):
    def test_a_different_request_with_the_same_key_gets_a_conflict(self):
        rng = random.Random(SEED)
        for n in range(400):
            first = rng.choice(list(SHOWING))
            second = rng.choice([first, rng.choice(list(SHOWING))])
            ibans = "DE01", rng.choice(["DE02"] if first == second else ["DE01", "DE01", "DE02"])
            around, ending, added = rng.choice(WRAPPERS), rng.choice([None, NotStarted, TimeoutError]), rng.choice([None, None, []])
            with self.subTest(seed=SEED, n=n, first=first, second=second, ibans=ibans, ending=ending, added=added):
                requests = [lambda kind=kind, iban=iban, around=around: around(SHOWING[kind](iban)) for kind, iban in zip((first, second), ibans)]
                self.call_with_both_requests(*requests, ending, added)

    def call_with_both_requests(self, first, second, ending, added):
        cluster, runs = oncedtest.Cluster(), []

        def work(request):
            runs.append(request)
            if ending and len(runs) == 1:
                raise ending()
            return "receipt"

        with cluster.client() as client:
            pay = client.once(key="payout-7001", redrive_for="1h", added_fields=added)(work)
            with contextlib.suppress(NotStarted, Uncertain):
                pay(first())
            client.close()
            cluster.advance("1m")
            self.assertRaises(Conflict, pay, second())
            self.assertEqual(len(runs), 1)
            self.assertEqual(pay(first()), "receipt")
            self.assertEqual(len(runs), 2 if ending else 1)


class UnhashedFields(unittest.TestCase):
    def call_with(self, request, **options):
        self.cluster = oncedtest.Cluster()
        pay = self.cluster.client().once(key="payout-{n}", request=lambda n: request, operation="pay", **options)(lambda n: n)
        self.assertEqual([pay(1), pay(2), pay(1)], [1, 2, 1])

    def test_an_unhashed_field_is_refused_unless_it_is_in_unseen_fields(self):
        for name, make in HIDING.items():
            field = name.split()[0]
            for around in WRAPPERS:
                with self.subTest(name):
                    advice = rf"'pay' .* {field}, .*request=.* unseen_fields=\['{field.split('.')[1]}'\]"
                    self.assertRaisesRegex(Refused, advice, self.call_with, around(make("DE01")))
                    self.assertIsNone(self.cluster.status("payout-1"))
                    self.call_with(around(make("DE01")), unseen_fields=[field.split(".")[1]])

    def test_hashed_fields_are_not_refused(self):
        class Colour(str, enum.Enum):
            RED = "red"

        @dataclasses.dataclass
        class Cached(Party):
            def __post_init__(self):
                self._lock = threading.Lock()

            @functools.cached_property
            def initial(self):
                return self.holder[0]

        cached = Cached()
        self.assertEqual(cached.initial, "A")
        values = {
            Decimal: Decimal("10.50"), datetime: datetime(2030, 1, 2, 3, 4, 5, 6000, timezone.utc), date: date(2030, 1, 2), float: 0.1,
            timedelta: timedelta(days=400, seconds=1), uuid.UUID: uuid.UUID(int=7), Colour: Colour.RED, bytes: b"text", bool: True,
            pydantic.HttpUrl: "https://shop.example/a", PurePosixPath if V2 else str: "/a/b", FrozenSet[int]: {2, 1}, Dict[int, str]: {1: "a"},
            pydantic.SecretStr: "a secret", Party: Party(), Optional[Destination]: None, List[Plain]: [Plain(iban=(1, "a"))],
        }
        fields = {f"f{n}": (kind, pydantic.Field(alias=f"F{n}")) for n, kind in enumerate(values)}
        model = pydantic.create_model("Everything", **fields)(**{f"F{n}": value for n, value in enumerate(values.values())})
        self.call_with([model, cached, Excluded(), Private(), *(make("DE01") for make in SHOWING.values())])
        self.call_with([collections.ChainMap({"a": 1}), collections.UserDict(a=1), collections.UserList([1]), os.environ])

    def test_hidden_fields_do_not_change_the_digest(self):
        for request, seen in (Excluded(iban="DE01"), {}), (Undecorated("DE01"), {"holder": "A"}), (money_with_iban("DE01"), Decimal(10)):
            self.assertEqual(canonical.digest(request), canonical.digest(seen))


if __name__ == "__main__":
    unittest.main()
