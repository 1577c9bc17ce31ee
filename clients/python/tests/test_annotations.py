"""Annotations that name a type which is not defined."""

import dataclasses
import functools
import sys
import unittest

import oncedtest
from onced import Conflict


class UndefinedAnnotations(unittest.TestCase):
    def setUp(self):
        self.client = oncedtest.Cluster().client()

    def test_a_function_with_undefined_annotations_can_be_guarded(self):
        def charge(order: int, amount: Money, note: sys.missing = "") -> Receipt:  # noqa: F821
            return amount

        for order, function in enumerate((charge, functools.partial(charge, note="x"), functools.wraps(charge)(lambda *a: charge(*a)))):
            guarded = self.client.once(key="charge:{order}", operation="charge", correlation_id="{order}")(function)
            self.assertEqual([guarded(order, 10), guarded(order, 10)], [10, 10])
            self.assertRaises(Conflict, guarded, order, 11)  # which looks for parameters that a deploy has added

    def test_a_method_annotated_with_its_own_class_can_be_guarded(self):
        @dataclasses.dataclass
        class Account:
            number: int
            owner: Customer = None  # noqa: F821

            @self.client.once(key="transfer:{self.number}")
            def transfer(self, to: Account) -> int:  # noqa: F821
                return to.number

        self.assertEqual(Account(7001).transfer(Account(7002)), 7002)
        self.assertRaises(Conflict, Account(7001).transfer, Account(7003))


if __name__ == "__main__":
    unittest.main()
