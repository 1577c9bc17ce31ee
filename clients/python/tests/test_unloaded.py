"""Models that lack a declared field."""

import dataclasses
import importlib.util
import unittest
from typing import List

import oncedtest
import pydantic
from onced import Conflict, Failed, canonical
from support import warnings


class Line(pydantic.BaseModel):
    account: str
    cents: int


class Batch(pydantic.BaseModel):
    lines: List[Line]


@dataclasses.dataclass
class Box:
    content: object


class InMemory(unittest.TestCase):
    def setUp(self):
        self.client = oncedtest.Cluster().client()

    def heard(self, request=None, result=None, **options):
        """Returns the warnings about lacking fields of one call."""
        with warnings() as heard:
            oncedtest.Cluster().client().once(key="pay-7001", operation="pay", **options)(lambda request: result)(request)
        return [line for line in heard if "model" in line and "lacks" in line]


class Constructed(InMemory):
    def setUp(self):
        super().setUp()
        self.partial = (Line.model_construct if hasattr(Line, "model_construct") else Line.construct)(account="a")

    def test_a_lacking_field_is_named_at_any_depth(self):
        batch = Batch(lines=[])
        batch.lines.append(self.partial)
        for value in self.partial, [self.partial], {"a": (self.partial,)}, {1: Box(self.partial)}, batch:
            for place, text in ("request", "'pay' does not compare Line.cents,"), ("result", "'pay' is recorded without Line.cents,"):
                with self.subTest(place=place, value=type(value)):
                    line, = self.heard(**{place: value})
                    self.assertIn(text, line)

    def test_the_response_of_a_failure(self):
        def fail():
            raise Failed("closed", self.partial)

        with warnings() as heard:
            self.assertRaises(Failed, self.client.once(key="pay-7001")(fail))
        self.assertIn("without Line.cents", "".join(heard))

    def test_whole_models_and_accepted_fields_are_silent(self):
        whole = Batch(lines=[Line(account="a", cents=1)])
        self.assertEqual(self.heard(whole, whole), [])
        self.assertEqual(self.heard(self.partial, unseen_fields=["cents"]), [])

    def test_the_digest_is_that_of_earlier_releases(self):
        self.assertEqual(canonical.digest(self.partial), canonical.digest({"account": "a"}))


@unittest.skipUnless(importlib.util.find_spec("sqlmodel"), "only the newest set of scripts/frameworks.sh has SQLModel")
class Rows(InMemory):
    @classmethod
    def setUpClass(cls):
        import sqlmodel

        class Payout(sqlmodel.SQLModel, table=True):
            id: int = sqlmodel.Field(default=None, primary_key=True)
            cents: int

        cls.Payout, cls.engine = Payout, sqlmodel.create_engine("sqlite://")
        cls.addClassCleanup(cls.engine.dispose)
        sqlmodel.SQLModel.metadata.create_all(cls.engine)
        cls.Session = sqlmodel.Session

    def test_a_row_after_commit(self):
        with self.Session(self.engine) as session:
            row = self.Payout(cents=5)
            session.add(row)
            session.commit()
            self.assertEqual([line.count("Payout.cents, Payout.id") for line in self.heard(row, row)], [1, 1])
            self.assertFalse(session.in_transaction())
        self.assertEqual(len(self.heard(row, row)), 2)  # detached

    def test_the_remedy_of_the_warning(self):
        runs = []
        pay = self.client.once(key="pay:{order}")(lambda order, payout: runs.append(order) or payout)
        with self.Session(self.engine) as session:
            first, second = self.Payout(cents=5), self.Payout(cents=900)
            session.add_all([first, second])
            session.commit()
            with warnings():
                pay(7000, first)
            session.refresh(first)
            session.refresh(second)
            self.assertEqual(self.heard(first, first), [])
            self.assertEqual(pay(7001, first)["cents"], 5)
            self.assertRaises(Conflict, pay, 7001, second)
            self.assertRaises(Conflict, pay, 7000, first)
        self.assertEqual(runs, [7000, 7001])


if __name__ == "__main__":
    unittest.main()
