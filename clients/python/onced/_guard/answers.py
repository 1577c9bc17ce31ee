"""Records responses and replays them, in the forms of the gateway."""

from __future__ import annotations

import base64
import gzip
import io
import re
import zlib
from typing import Any, Dict, Iterator, Optional

from .._long_numbers import exact_json
from .._tags import encode_spaced_base64, decode_spaced_base64
from .._values import json_bytes
from .messages import GUARD, OMITTED, HEADER_NAME_PATTERN, TTL, Headers, Request, Response, as_utf8, header_name

#: headers that belong to one connection, one caller or one moment, and are not recorded
UNRECORDED_HEADERS = frozenset((
    "Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Authentication-Info", "Te",
    "Trailer", "Transfer-Encoding", "Upgrade", "Set-Cookie", "Set-Cookie2", "Authorization", "Www-Authenticate", "Date", "Server",
    "Content-Length", "X-Correlation-Id", "Idempotent-Replayed", "Onced-Outcome", OMITTED, GUARD, TTL,
))
#: what redaction takes for a secret: idem/secret_detection.go
_SECRET_PATTERN = re.compile(
    r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----|(?<![A-Za-z0-9])(?:eyJ(?:(?![-_]eyJ)[\w-])*\.[\w-]+\.|gh[a-z]_[A-Za-z0-9]{16}"
    r"|sk_(?:live|test)_[A-Za-z0-9]|(?:AKIA[A-Z0-9]{16}|S[A-Z2-7]{55})(?![A-Za-z0-9]))", re.ASCII)
_MAX_DECOMPRESSED_BYTES = 64 << 20
_WITHOUT_BODY = (204, 304)  #: statuses


def for_first_caller(response: Response, outcome: str) -> Response:
    """Returns the handler's response with the guard's headers. The guard hands the server a whole
    body without trailers, so the framing that the handler has announced no longer applies."""
    response = response.without(GUARD, TTL, "Idempotent-Replayed", "Onced-Outcome", "Transfer-Encoding", "Trailer")
    response.headers.extend([("Idempotent-Replayed", "false"), ("Onced-Outcome", outcome)])
    return response


def record(response: Response, limit: int) -> Dict[str, Any]:
    """Returns a response as it is recorded, without its body if that is too large."""
    return next((form for form in _storable_forms_of_response(response, limit) if len(json_bytes(form)) <= limit), {"status": response.status, "headers": []})


def _storable_forms_of_response(response: Response, limit: int) -> Iterator[Dict[str, Any]]:
    """Yields the forms that redaction does not change, the preferred one first."""
    hop_by_hop = (header_name(name.strip()) for name in response.header("Connection").split(","))
    kept = sorted(response.without(*UNRECORDED_HEADERS, *hop_by_hop).headers, key=lambda line: line[0])
    head: Dict[str, Any] = {"status": response.status,
                            "headersBase64": [encode_spaced_base64(f"{name}: {value}".encode("latin-1", "replace")) for name, value in kept]}
    fits = len(response.body) <= limit
    spaced_body = encode_spaced_base64(response.body) if len(response.body) * 13 // 9 <= limit else None  # 9 bytes take 13 characters
    if spaced_body is not None:
        yield {**head, "bodyBase64": spaced_body}
    texts = [[name, as_utf8(value)] for name, value in kept]
    short = {"status": response.status, "headers": texts} if all(_is_text_without_secrets(text) for line in texts for text in line) else head
    if fits:
        for member, text in ("body", as_utf8(response.body.decode("latin-1"))), ("bodyBase64", base64.b64encode(response.body).decode()):
            if _is_text_without_secrets(text):
                yield {**short, member: text}
    if spaced_body is not None:
        yield {**short, "bodyBase64": spaced_body}
    yield head
    yield short


def _is_text_without_secrets(text: Optional[str]) -> bool:
    return text is not None and not _SECRET_PATTERN.search(text)


def replay(settled: Dict[str, Any], request: Request) -> Optional[Response]:
    """Returns the response in a settled record, if it has one. It was recorded by a guard, or by
    a person."""
    if settled.get("response") is None:
        return None
    response = _decompress_unless_encoding_accepted(_decode_stored_response(settled["response"]) or _parse_operator_written_response(settled), request)
    response.headers.append(("Idempotent-Replayed", "true"))
    if response.status in _WITHOUT_BODY:
        return response._replace(body=b"")
    response.headers.append(("Content-Length", str(len(response.body))))
    return response


def loss_in(settled: Dict[str, Any], replayed: Response) -> Optional[str]:
    """Says what the replay of a settled record lacks of the first response, if anything."""
    if settled.get("redacted"):
        return "secrets were redacted from its response"
    if not replayed.header(OMITTED):
        return None
    if replayed.status not in _WITHOUT_BODY:
        return "the body of its response was not stored"
    return "the headers of its response were not stored" if settled["response"].get("headers") == [] else None


def _is_dict_with_http_status(stored: Any, *members: str) -> bool:
    return isinstance(stored, dict) and stored.keys() <= {"status", *members} and isinstance(stored.get("status"), int) and 200 <= stored["status"] <= 599


def _decode_stored_response(stored: Any) -> Optional[Response]:
    if not _is_dict_with_http_status(stored, "headers", "headersBase64", "body", "bodyBase64") or isinstance(stored.get("headers"), dict):
        return None
    try:
        lines = [(name.encode(), value.encode()) for name, value in stored.get("headers") or ()]
        headers = _filter_replayable_headers([*lines, *(decode_spaced_base64(line).split(b": ", 1) for line in stored.get("headersBase64") or ())])
        if stored.get("body") is not None:
            return Response(stored["status"], headers, stored["body"].encode())
        if stored.get("bodyBase64") is not None:
            return Response(stored["status"], headers, decode_spaced_base64(stored["bodyBase64"]))
    except (AttributeError, TypeError, ValueError):
        return None
    return Response(stored["status"], [*headers, (OMITTED, "true")], b"")


def _parse_operator_written_response(settled: Dict[str, Any]) -> Response:
    """Reads what a person has written: a response with a status, or only a body."""
    status, body = 200, settled["response"]
    headers: Headers = []
    if settled["status"] == "failed":
        code = re.fullmatch(r"(?:http_)?([45]\d\d)", settled.get("errorCode") or "")
        status = int(code[1]) if code else 422
    if _is_dict_with_http_status(body, "headers", "body"):
        try:
            written_headers = body.get("headers") or {}
            headers = _filter_replayable_headers((name.encode(), value.encode())
                                                 for name, value in (written_headers.items() if isinstance(written_headers, dict) else written_headers))
            if "body" not in body and body["status"] < 300 and body["status"] not in _WITHOUT_BODY:
                headers.append((OMITTED, "true"))  # its author may not have had the body. An empty one is written as ""
            status, body = body["status"], body.get("body", "")
        except (AttributeError, TypeError, ValueError):
            pass  # it only looks like a response
    if isinstance(body, str):
        return Response(status, headers, body.encode())
    if "Content-Type" not in dict(headers):
        headers.append(("Content-Type", "application/json"))
    return Response(status, headers, bytes(exact_json(body)))


def _filter_replayable_headers(lines: Any) -> Headers:
    headers = ((header_name(name.decode("latin-1")), value.decode("latin-1")) for name, value in lines)
    return [(name, value) for name, value in headers
            if name not in UNRECORDED_HEADERS and re.fullmatch(HEADER_NAME_PATTERN, name) and not re.search("[\r\n\0]", value)]


def accepts(request: Request, coding: str) -> bool:
    """Reports whether Accept-Encoding allows a coding."""
    allowed = {}
    for item in ",".join(request.lines("Accept-Encoding")).lower().split(","):
        name, _, weight = item.partition(";")
        allowed[name.strip().removeprefix("x-")] = not re.fullmatch(r"q\s*=\s*0(\.0*)?", weight.strip())
    return allowed.get(coding, allowed.get("*", False))


def _decompress_unless_encoding_accepted(response: Response, request: Request) -> Response:
    coding = response.header("Content-Encoding").strip().lower().removeprefix("x-")
    if coding not in ("gzip", "deflate") or accepts(request, coding):
        return response
    try:
        if coding == "gzip":
            body = gzip.GzipFile(fileobj=io.BytesIO(response.body)).read(_MAX_DECOMPRESSED_BYTES + 1)
        else:
            body = zlib.decompressobj().decompress(response.body, _MAX_DECOMPRESSED_BYTES + 1)
    except (OSError, EOFError, zlib.error):
        return response
    return response.without("Content-Encoding")._replace(body=body) if len(body) <= _MAX_DECOMPRESSED_BYTES else response
