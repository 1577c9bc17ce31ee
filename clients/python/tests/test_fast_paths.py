"""The fast paths for plain values give what the general code gives. Digests and keys are stored formats."""

import enum
import inspect
import random
import unittest
from unittest import mock

from onced import _arguments, _results, canonical
from onced._tags import MARK


class Size(enum.IntEnum):
    SMALL = 1


TEXTS = ["", " ", "a", "B", "[]", "None", "ä", "\U0001f600", "\uffff", "\x00\x1f\x7f\"\\/\u2028", "\ud800", MARK, "<x at 0x1f>", "*" * 10, "order-0001"]
SCALARS = [*TEXTS, None, True, 0, -7, 2 ** 64, 10 ** 400, 1.0, 1e21, 1e-7, -0.0, float("nan"), Size.SMALL, b"x", (1,), {1}]


def random_value(rng, depth=0):
    kind = rng.randrange(4 if depth < 3 else 2)
    if kind < 2:
        return rng.choice(SCALARS)
    if kind == 2:
        return [random_value(rng, depth + 1) for _ in range(rng.randrange(3))]
    return {rng.choice([*TEXTS, "a", "B", "_", 1]): random_value(rng, depth + 1) for _ in range(rng.randrange(4))}


def nested_list(depth):
    return [nested_list(depth - 1)] if depth else 1


def result_or_error_type(function, *args, **kwargs):
    try:
        return repr(function(*args, **kwargs))
    except Exception as e:
        return type(e)


VALUES = [*(random_value(random.Random(seed)) for seed in range(5000)), *map(nested_list, (63, 64, 65))]


class FastPaths(unittest.TestCase):
    def test_fast_digests_match_the_general_path(self):
        fast = [result_or_error_type(canonical.digest, request) for request in VALUES]
        with mock.patch.object(canonical, "_is_simple", lambda *_: False):
            self.assertEqual(fast, [result_or_error_type(canonical.digest, request) for request in VALUES])

    @mock.patch.object(_results, "warn_once", mock.Mock())
    def test_fast_result_encoding_matches_the_general_path(self):
        fast = [result_or_error_type(_results.result_of, result) for result in VALUES]
        with mock.patch.object(_results, "_copy_plain_json", side_effect=_results._NotPlainJSON):
            self.assertEqual(fast, [result_or_error_type(_results.result_of, result) for result in VALUES])

    def test_fast_key_formatting_matches_the_general_path(self):
        for form in "{a}", "pay:{a}:{b}", "{{{a}}}", "{a!r}", "{a:>9}", "{a.real}", "{}", "{0}", "{c}", "fixed-key":
            fast = _arguments.key_of(lambda a, b=1: None, form)
            with mock.patch.object(_arguments, "_simple_template_field_names", return_value=[]):
                general = _arguments.key_of(lambda a, b=1: None, form)
            for part in SCALARS:
                self.assertEqual(result_or_error_type(fast, part), result_or_error_type(general, part), (form, part))

    def test_fast_argument_binding_matches_inspect(self):
        def bind_with_inspect(function, args, kwargs):
            arguments = inspect.signature(function).bind(*args, **kwargs)
            arguments.apply_defaults()
            return dict(arguments.arguments)

        for function in lambda self, a, b=2: None, lambda a, /, b: None, lambda a, *, b: None, lambda a, *b: None, lambda: None:
            for count in range(4):
                for names in (), ("a",), ("b",), ("b", "a"), ("b", "c"), ("b", "a", "self"):
                    call = (tuple(range(count)), dict.fromkeys(names, "named"))
                    self.assertEqual(result_or_error_type(_arguments._make_argument_binder(function), *call), result_or_error_type(bind_with_inspect, function, *call))


if __name__ == "__main__":
    unittest.main()
