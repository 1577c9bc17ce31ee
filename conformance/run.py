"""Checks HTTP guards against the rules in conformance/RULES.md, by counting the runs of their handler.

conformance/README.md specifies the service that COMMAND must start.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from checks import RULES, extras, pairs, sdks
from harness.check import CHECKS, Check, excuse, report, run_all
from harness.cluster import Namespace
from harness.expect import Broken
from harness.guard import Bench, Guard
from harness.process import end_on_signals


def named(text: str) -> tuple[str, str]:
    name, _, command = text.partition("=")
    if not re.fullmatch(r"[\w.@-]+", name) or not command:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=COMMAND")
    return name, command


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {error}") from None


def differences(path: str) -> list[dict[str, Any]]:
    try:
        listed = json.loads(Path(path).read_bytes())
    except (OSError, ValueError) as error:
        raise argparse.ArgumentTypeError(f"{path}: {error}") from None
    shape = {"guards": list, "checks": list, "seen": str, "reason": str}
    if not isinstance(listed, list) or not all(isinstance(one, dict) and {name: type(one[name]) for name in one} == shape for one in listed):
        raise argparse.ArgumentTypeError(f"{path}: expected a list of objects with the lists guards and checks, and the texts seen and reason")
    return listed


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("guards", nargs="+", type=named, metavar="NAME=COMMAND", help="a shell command that starts a service, or the http:// URL of a running one")
    add("--endpoints", required=True, metavar="URL", help="a node of a development cluster (of several, the first is used)")
    add("--only", type=pattern, default="", metavar="REGEX", help="run the checks whose 'RULE name' matches, as in '^G4 '")
    add("--proxy", action="append", default=[], metavar="NAME", help="this guard runs outside the handler's process")
    add("--extras", action="append", default=[], metavar="NAME", help="this guard also has the features of checks/extras.py")
    add("--release", action="append", default=[], type=named, metavar="NAME[@VERSION]=COMMAND", help="an earlier version to pair a guard with")
    add("--sdk", action="append", default=[], type=named, metavar="NAME=COMMAND", help="a program that charges with one of Stripe's SDKs")
    add("--all-pairs", action="store_true", help="pair each guard with every other, not only with the next one")
    add("--differences", type=differences, default=[], metavar="FILE", help="known differences, as in differences.json")
    add("--port", type=int, default=0, help="for NAME=URL: the port in the service's RUNNER")
    add("--namespace", help="for NAME=URL: the service's NAMESPACE")
    add("--json", action="store_true", help="print each result as JSON")
    options = parser.parse_intermixed_args()
    names = dict(options.guards)
    if len(names) < len(options.guards):
        parser.error("two guards have the same name")
    for name in [*options.proxy, *options.extras, *(name.partition("@")[0] for name, _ in options.release)]:
        if name not in names:
            parser.error(f"no guard is named {name}")
    if any(command.startswith("http://") for command in names.values()) and not (options.port and options.namespace):
        parser.error("NAME=URL needs --port and --namespace")
    options.endpoint = options.endpoints.split(",")[0]
    if not options.endpoint.startswith("http://"):
        parser.error("--endpoints needs an http:// URL, as onced dev prints it")
    try:
        Namespace(options.endpoint, "default").call("GET")
    except (OSError, ValueError, Broken) as error:
        parser.error(f"no development cluster at {options.endpoint} (start one with onced dev): {error}")
    return options


def with_release(release: Guard, version: str) -> list[Check]:
    """A release without a version is older than some of the extras."""
    checks = pairs.with_release(release) + (extras.with_release(release, version) if release.extras and version else [])
    return [replace(one, name=f"{version} {one.name}".lstrip()) for one in checks]


def choose(bench: Bench, options: argparse.Namespace) -> list[tuple[Guard, Check]]:
    guards = [Guard(bench, name, command, name in options.proxy, name in options.extras) for name, command in options.guards]
    work = []
    for place, guard in enumerate(guards):
        chosen = [one for one in CHECKS if one.concerns(guard)]
        others = guards[place + 1 :] + guards[:place]
        for other in others if options.all_pairs else others[:1]:
            chosen += pairs.with_other(guard, other)
        for name, command in options.release:
            name, _, version = name.partition("@")
            if name == guard.name:
                chosen += with_release(Guard(bench, name, command, guard.proxy, guard.extras), version)
        chosen += [Check("sdks", name, sdks.charge_once, (command,)) for name, command in options.sdk]
        work += [(guard, one) for one in chosen if options.only.search(f"{one.rule} {one.name}")]
    return sorted(work, key=lambda item: RULES.index(item[1].rule))


def main() -> int:
    options = parse()
    end_on_signals()
    with Bench(options.endpoint, options.port, options.namespace) as bench:
        work = choose(bench, options)
        if not work:
            print(f"no check matches {options.only.pattern!r}", file=sys.stderr)
            return 2
        results = run_all(work)
    excuse(results, options.differences)
    return report(results, options.json)


if __name__ == "__main__":
    sys.exit(main())
