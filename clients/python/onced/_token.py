"""The API token, as a text or in a file."""

from __future__ import annotations

import time
from typing import NamedTuple

from ._log import warn_once

_RELOAD_INTERVAL = 5.0  # seconds between reads of the token's file


def _strip_and_validate_token(text: str | None, source: str) -> str | None:
    """Returns the token without the white space around it. A line break inside would end its header."""
    token = text.lstrip("\ufeff").strip() if text else ""
    if not (token.isascii() and token.isprintable()):
        raise ValueError(f"{source} has a character that tokens do not have: an API token is one line of printable ASCII")
    return token or None


class _TokenRotationState(NamedTuple):
    """Threads replace it as a whole, so that it needs no lock."""

    current: str | None
    candidate: str | None = None  #: what the file has, if that is another token
    refused: bool = False  #: the candidate was refused, and is tried again after the next read


class Token:
    """The token that calls send. A new one in the file may be half written, so the old one is kept
    until the new one is accepted, or the old one is refused."""

    def __init__(self, text: str | None, path: str | None) -> None:
        self._tokens, self._path, self._read_at = _TokenRotationState(_strip_and_validate_token(text, "the token")), path, time.monotonic()
        if path:
            self._tokens = _TokenRotationState(self._read_token_file(path, None))

    def get(self) -> str | None:
        if self._path and time.monotonic() - self._read_at >= _RELOAD_INTERVAL:
            self._reload_candidate_from_file(self._path)
            self._tokens = self._tokens._replace(refused=False)
        current, candidate, refused = self._tokens
        return candidate if candidate and not refused else current

    def should_resend(self, sent: str | None, status: int) -> bool:
        """Learns from the status of a response, and reports whether another token may succeed."""
        if not self._path:
            return False
        if status != 401:
            if sent == self._tokens.candidate and status // 100 == 2:
                self._tokens = _TokenRotationState(sent)
            return False
        self._reload_candidate_from_file(self._path)
        current, candidate, _ = self._tokens
        if sent == candidate:
            self._tokens = _TokenRotationState(current, candidate, refused=True)
            warn_once("the previous API token stays in use: the cluster refuses the new one in %s", self._path)
        elif sent == current and candidate:
            self._tokens = _TokenRotationState(candidate)
        return self.get() != sent

    def _reload_candidate_from_file(self, path: str) -> None:
        self._read_at = time.monotonic()
        try:
            saved = self._read_token_file(path, self._tokens.current)
        except (OSError, ValueError) as e:
            warn_once("the previous API token stays in use: %s", str(e))  # somebody may be replacing the file
            return
        current, candidate, _ = self._tokens
        if saved != candidate:
            self._tokens = _TokenRotationState(current, None if saved == current else saved)

    @staticmethod
    def _read_token_file(path: str, current: str | None) -> str:
        with open(path, "rb") as file:
            saved = file.read()
        text = saved.decode("utf-16" if saved[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")
        token = _strip_and_validate_token(text, f"the token's file {path}")
        if not token:
            raise ValueError(f"the token's file {path} is empty")
        if " " in token and current not in (None, token):
            raise ValueError(f"the token's file {path} has a space, which tokens do not have")
        return token
