"""Lists the changes that break a program of the released Python package.

Usage: exports.py RELEASED_FOLDER TODAYS_FOLDER
"""

import sys

import griffe


def main(released: str, today: str) -> int:
    broken = 0
    for package in ("onced", "oncedtest"):
        was, now = (griffe.load(package, search_paths=[folder], try_relative_path=False, resolve_aliases=True) for folder in (released, today))
        for change in griffe.find_breaking_changes(was, now):
            # griffe compares the source text of a value, which says nothing about callers.
            if change.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE:
                print(change.explain())
                broken = 1
    return broken


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
