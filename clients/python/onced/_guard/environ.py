"""Reads requests and responses in the forms of WSGI, which Django has too."""

from __future__ import annotations

from typing import Any, Dict, Mapping, Optional
from urllib.parse import unquote_to_bytes

from .._log import warn_once
from ..errors import Refused
from .messages import Headers, header_name


def headers_of(environ: Mapping[str, Any]) -> Headers:
    """Returns the headers. Some servers have Content-Type twice."""
    headers = [(header_name(name[5:].replace("_", "-")), str(value)) for name, value in environ.items() if name.startswith("HTTP_")]
    return headers + [("Content-Type", environ["CONTENT_TYPE"])] if environ.get("CONTENT_TYPE") else headers


def sent_path(environ: Mapping[str, Any], path: str) -> str:
    """Returns a path with the escapes of its sender, if the server has kept them."""
    sent = str(environ.get("RAW_URI") or environ.get("REQUEST_URI") or "").partition("?")[0]
    return sent if unquote_to_bytes(sent) == unquote_to_bytes(path) else path


def replace(environ: Dict[str, Any], headers: Mapping[str, Optional[str]]) -> Dict[str, Optional[str]]:
    """Sets or removes headers, and returns what they were."""
    before = {}
    for name, value in headers.items():
        variable = "HTTP_" + name.upper().replace("-", "_")
        before[name] = environ.pop(variable, None)
        if value is not None:
            environ[variable] = value
    return before


def length_of(environ: Mapping[str, Any]) -> Optional[int]:
    text = str(environ.get("CONTENT_LENGTH") or "").strip()
    if text and not (text.isdecimal() and len(text) < 20):
        raise Refused("invalid_request", "Content-Length is not a number of bytes")
    return int(text) if text else None


def read(environ: Mapping[str, Any], limit: int) -> bytes:
    """Returns the whole body, or one byte more than the limit."""
    length = length_of(environ)
    if length is None and not environ.get("wsgi.input_terminated"):
        if "chunked" in environ.get("HTTP_TRANSFER_ENCODING", "").lower():
            raise Refused("invalid_request", "this server cannot read a chunked body: send Content-Length")
        return b""
    body, wanted = bytearray(), limit + 1 if length is None else min(length, limit + 1)
    try:
        while len(body) < wanted and (data := environ["wsgi.input"].read(wanted - len(body))):
            body += data
    except Exception as e:  # each server has its own for a connection that breaks
        raise Refused("invalid_request", "the body could not be read; nothing was run") from e
    if length is not None and len(body) < wanted:
        raise cut(len(body))
    return bytes(body)


def cut(arrived: int) -> Refused:
    if not arrived:
        warn_once("the body of a request is missing. If another middleware has read it, put the guard before that one")
    return Refused("invalid_request", "the body ends before its Content-Length; nothing was run")
