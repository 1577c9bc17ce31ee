"""Lists the changes that break a program of the released Python package.

Usage: exports.py RELEASED_FOLDER TODAYS_FOLDER
"""

import sys

import griffe


def harmless(change: griffe.Breakage) -> bool:
    """griffe compares source text, and counts type variables as exports."""
    if change.kind is griffe.BreakageKind.PARAMETER_CHANGED_DEFAULT and isinstance(change.new_value.default, griffe.ExprName):
        constant = change.obj.module[change.new_value.default.name]
        return str(constant.value) == str(change.old_value.default)
    if change.kind is griffe.BreakageKind.OBJECT_REMOVED and isinstance(change.obj, griffe.Attribute):
        return str(change.obj.value).startswith("TypeVar(")
    return change.kind is griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE


def main(released: str, today: str) -> int:
    broken = 0
    for package in ("onced", "oncedtest"):
        was, now = (griffe.load(package, search_paths=[folder], try_relative_path=False, resolve_aliases=True) for folder in (released, today))
        for change in griffe.find_breaking_changes(was, now):
            if not harmless(change):
                print(change.explain())
                broken = 1
    return broken


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
