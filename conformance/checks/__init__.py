"""The checks, by the rules of conformance/RULES.md. Importing a module adds its checks to the list."""

from . import answers, callers, extras, keys, naming, nesting, omitted, once, options, outcomes, pairs, policy, redrive, refusals, requests, routes, rules, sdks, sessions

RULES = ["once", *(f"G{number}" for number in range(1, 15)), "redrive", "pairs", "release", "sdks"]

__all__ = ["RULES", "answers", "callers", "extras", "keys", "naming", "nesting", "omitted", "once", "options", "outcomes", "pairs", "policy", "redrive", "refusals", "requests", "routes", "rules", "sdks", "sessions"]
