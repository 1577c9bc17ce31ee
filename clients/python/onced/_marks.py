"""Adds to the content of a model what its fields do not show: its class, and which fields were set."""

import functools
from typing import Any

from ._declared import Declared, class_name
from ._tags import MARK


class Wrapped(dict[str, Any]):
    """The marks of a model that is not written as its fields, with its content in "value"."""


def marked(model: Any, content: Any, declared: Declared | None, *, has_fields: bool) -> Any:
    """Returns the content with its marks. Without declared it has none, as in records without a digestVersion."""
    if declared is None:
        return content
    kind: type = type(model)
    marks: dict[str, Any] = {} if declared.is_only(kind) else {f"{MARK}.class": class_name(kind)}
    excluded = _excluded_fields_if_none_is_required(kind)
    if excluded is not None:
        were_set = model.model_fields_set if hasattr(kind, "model_fields") else model.__fields_set__
        marks[f"{MARK}.set"] = sorted(were_set - excluded)
    if not marks:
        return content
    return {**content, **marks} if has_fields else Wrapped(marks, value=content)


@functools.lru_cache(maxsize=1024)
def _excluded_fields_if_none_is_required(kind: Any) -> frozenset[str] | None:
    """Returns None unless kind is a pydantic model that can be a partial update."""
    if hasattr(kind, "model_fields_set"):
        fields = {name: (field.is_required(), field.exclude) for name, field in kind.model_fields.items()}
    elif hasattr(kind, "__fields_set__"):
        fields = {name: (field.required, field.field_info.exclude) for name, field in kind.__fields__.items()}
    else:
        return None
    if any(required for required, _ in fields.values()):
        return None
    return frozenset(name for name, (_, excluded) in fields.items() if excluded is True)
