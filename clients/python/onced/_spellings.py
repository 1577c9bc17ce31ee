"""The text that earlier versions of Python gave a value. Records outlive an upgrade of Python, and
their keys and digests contain that text."""

import enum
import ipaddress
import re
from typing import Any

#: an IPv4-mapped address, as Python writes it since 3.13. A scope or a prefix length may follow.
_MAPPED_ADDRESS = re.compile(r"::ffff:([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})(?=[%/]|\z)")


def is_ipv6(value: Any) -> bool:
    return isinstance(value, (ipaddress.IPv6Address, ipaddress.IPv6Network))


def with_hex_addresses(content: Any) -> Any:
    """Returns JSON with its IPv4-mapped addresses as up to Python 3.12: ::ffff:102:304 for ::ffff:1.2.3.4."""
    if isinstance(content, dict):
        members = {with_hex_addresses(name): with_hex_addresses(item) for name, item in content.items()}
        return members if len(members) == len(content) else content  # otherwise it has both spellings of a name
    if isinstance(content, list):
        return [with_hex_addresses(item) for item in content]
    if isinstance(content, str) and (found := _MAPPED_ADDRESS.match(content)):
        a, b, c, d = map(int, found.groups())
        if max(a, b, c, d) < 256:
            return f"::ffff:{a << 8 | b:x}:{c << 8 | d:x}{content[found.end():]}"
    return content


def was_formatted_as_its_value(value: Any) -> bool:
    """Reports whether value is a member of an enum such as ``class Kind(str, Enum)``. Up to Python 3.10,
    format gave its value, and now it gives "Kind.NAME"."""
    if not isinstance(value, enum.Enum):
        return False
    kind: Any = type(value)
    return kind._member_type_ is not object and kind.__format__ is enum.Enum.__format__ and kind.__str__ in (enum.Enum.__str__, enum.Flag.__str__)
