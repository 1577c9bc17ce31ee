"""Decides which requests are guarded, and which paths are one operation."""

from __future__ import annotations

import posixpath
import re
from typing import Iterable, List, Optional, Sequence, Set
from urllib.parse import parse_qsl, quote, unquote, unquote_to_bytes, urljoin, urlsplit

from .. import canonical
from .._log import log
from .messages import OVERRIDES, Headers, Request, Response
from .spelling import PLACEHOLDER, check_path, parse_methods

PATH_SAFE = "/:@!$&'()*+,;=~"  # what a path may have without escapes

MAX_WARNINGS = 200
_MAX_JSON_WARNINGS = 20  # callers choose the paths


class PathPrefixMatcher:
    """Prefixes of paths, in which ``{id}``, ``:id``, ``<id>``, ``[id]`` and ``*`` are any segment, or a part of one."""

    def __init__(self, prefixes: Iterable[str], whole_segments: bool = False) -> None:
        patterns = ["(?!)"]
        for prefix in prefixes:
            pieces = PLACEHOLDER.split("/" + unquote(prefix).lstrip("/").rstrip("*"))
            pieces[::2] = map(re.escape, pieces[::2])
            pieces[1::2] = (".*" if p.startswith(("<path:", "[...", "[[...")) or p.endswith(":path}") else "[^/]+" for p in pieces[1::2])
            end = r"(?:/|\Z)" if whole_segments and not prefix.endswith(("/", "*")) else ""
            patterns += [re.escape(prefix) + end, "".join(pieces) + end]
        self._pattern = re.compile("|".join(patterns), re.DOTALL)

    def matches_any_spelling(self, spellings: Iterable[str]) -> bool:
        return any(map(self._pattern.match, spellings))


def path_spellings_for_matching(path: str, prefix: str) -> Set[str]:
    """Returns the ways in which routers may read a decoded path, with and without the mount prefix."""
    prefix = prefix.rstrip("/")
    paths = {path, path[len(prefix):] if (path + "/").startswith(prefix + "/") else prefix + path}
    paths |= {p.encode("latin-1", "replace").decode("utf-8", "replace") for p in paths}  # WSGI has bytes
    return paths | {re.sub("/+", "/", "/" + p) for p in paths}


class Routes:
    """The paths and methods of a guard."""

    def __init__(self, paths: Sequence[str], methods: Sequence[str]) -> None:
        if isinstance(paths, str):
            raise TypeError(f'paths is a text and not a list: write paths=[{paths!r}], or paths=["/"] to guard every path')
        paths = list(paths)
        for path in paths:
            check_path("paths", path)
        self._methods = parse_methods(methods)
        self._paths, self._lowercase_paths = PathPrefixMatcher(paths), PathPrefixMatcher(p.lower() for p in paths)
        self._paths_without_final_slash = PathPrefixMatcher((p.lower().rstrip("/") for p in paths if p.endswith("/")), whole_segments=True)
        self._warned: Set[str] = set()
        self._warned_of_json: Set[str] = set()

    def cover(self, method: str, path: str, prefix: str) -> bool:
        return method.upper() in self._methods and (
            self._paths.matches_any_spelling([path]) or self._paths.matches_any_spelling(path_spellings_for_matching(path, prefix)))

    def may_cover(self, methods: Iterable[str], path: str, prefix: str) -> bool:
        """Reports whether a lenient router would take a request for a guarded one."""
        spellings = {s for p in path_spellings_for_matching(path, prefix) for s in (p.lower(), posixpath.normpath(p.lower()))}
        return any(m.strip().upper() in self._methods for m in methods) and (
            self._lowercase_paths.matches_any_spelling(spellings) or self._paths_without_final_slash.matches_any_spelling(spellings))

    def methods_guarded_without_post(self, path: str, prefix: str, keyed: bool) -> Set[str]:
        """Returns the methods that are guarded on a path, unless POST is one of them."""
        if "POST" in self._methods:
            return set()
        return {m for m in self._methods if m and (self.cover(m, path, prefix) or keyed and self.may_cover([m], path, prefix))}

    def guarded_method_among_overrides(self, method: str, path: str, prefix: str, headers: Headers) -> Optional[str]:
        """Returns a guarded method that an unguarded one names among several overrides. Services do not agree on which of them counts."""
        if method.upper() in self._methods:
            return None
        lists = (",".join(value for name, value in headers if name == override).upper().split(",") for override in OVERRIDES)
        named = (value.strip() for values in lists if len(values) > 1 for value in values)
        return next((other for other in named if other and (self.cover(other, path, prefix) or self.may_cover([other], path, prefix))), None)

    def warn_of_json_post(self, path: str) -> None:
        route = path_with_ids_masked(path)
        if route not in self._warned_of_json and len(self._warned_of_json) < _MAX_JSON_WARNINGS:
            self._warned_of_json.add(route)
            log.warning("onced: POST %r with JSON passes unguarded on a path where other methods are guarded. If the service reads _method from JSON, "
                        "a retry runs again: add POST to methods%s", route, ". Further routes are not reported" if len(self._warned_of_json) >= _MAX_JSON_WARNINGS else "")

    def warn(self, method: str, path: str, header: str, remedy: str, kind: str = "header") -> None:
        """Warns once for each route and header that a key has no effect."""
        cause = f"{method} {path_with_ids_masked(path)} {header[:100]}"
        if cause not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add(cause)
            log.warning("onced: %s %r has the %s %s and is not guarded, so a retry runs again: %s%s", method, path[:200], kind, header[:100], remedy,
                        ". Further routes are not reported" if len(self._warned) >= MAX_WARNINGS else "")


def path_with_ids_masked(path: str) -> str:
    """Returns a path without its ids. A segment with a digit is taken for one, unless it is a version."""
    return "/".join("*" if re.search(r"[\d@]", s) and not re.fullmatch(r"v\d{1,2}", s) else s for s in path[:200].split("/"))


def operation(method: str, path: str) -> str:
    name = f"{method.upper()} {path}"
    if re.fullmatch(r"[ -~]{0,128}", name):
        return name
    return f"{method.upper()} {canonical.digest(name)}"


def _unescaped_path_segments(path: str) -> List[bytes]:
    return [unquote_to_bytes(segment.encode("latin-1", "replace")) for segment in path.split("/")]


def other_spellings(request: Request, recorded: Optional[str]) -> List[str]:
    """Returns the paths under which the operation of a request may have been recorded: those
    that differ only in escapes or in a final slash. recorded is the record's operation."""
    bare = request.path.removesuffix("/")
    method, _, path = (recorded or "").partition(" ")
    if path.startswith("/"):
        return [path] if method == request.method.upper() and _unescaped_path_segments(path.removesuffix("/")) == _unescaped_path_segments(bare) else []
    # A long operation is a digest. These are the escapes of WSGI, Django, Go and most clients.
    escaped = ["/".join(quote(s, safe) for s in _unescaped_path_segments(bare)) for safe in (PATH_SAFE[1:], ":@&+$,!*'()", "$&+,:;=@", "!*'()", "")]
    escaped += [re.sub("%..", lambda escape: escape[0].lower(), p) for p in escaped]
    paths = [p + end for p in dict.fromkeys([bare, *escaped]) for end in ("", "/")]
    return [p for p in paths if recorded in (None, operation(request.method, p))]


def moves_slash(request: Request, response: Response, prefix: str, any_host: bool = False) -> bool:
    """Reports whether a response only tells the caller to add or drop the final slash."""
    if response.status not in (301, 307, 308):
        return False
    try:
        to = urlsplit(urljoin("/" + request.path.lstrip("/"), response.header("Location")))
        hosts = {urlsplit("//" + host.strip()).hostname for name in ("Host", "X-Forwarded-Host") for line in request.lines(name) for host in line.split(",")}
    except ValueError:
        return False
    if to.netloc and not any_host and to.hostname not in hosts or parse_qsl(to.query, True) != parse_qsl(request.query, True):
        return False
    moved = request.path[:-1] if request.path.endswith("/") else request.path + "/"
    return _unescaped_path_segments(to.path) in (_unescaped_path_segments(moved), _unescaped_path_segments(prefix.rstrip("/") + moved))
