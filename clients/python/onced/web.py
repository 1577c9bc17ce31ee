"""Guards the requests of a web service by their Idempotency-Key.

This is the common part of onced.asgi, onced.wsgi and onced.django. Keys, digests and
recorded answers are the same as those of the gateway and of the Go middleware
(docs/gateways.md), so each of them can replay what another has recorded.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import ipaddress
import json
import logging
import re
import time
from decimal import Decimal
from typing import Any, Awaitable, Callable, Dict, List, NamedTuple, Optional, Sequence, Tuple, Union

from . import canonical
from ._hold import Call, Cluster, Hold
from ._http import Answer, Unreadable
from ._probe import Probe
from ._values import Duration
from .errors import Error, Failed, NotReplayable, NotStarted, Refused, Uncertain, Unrecorded

log = logging.getLogger("onced")

Headers = List[Tuple[str, str]]


class Request(NamedTuple):
    """A request, independent of the framework."""

    method: str
    path: str  #: as it was sent
    query: str
    headers: Headers  #: names in the form Http-Header
    body: bytes

    def lines(self, name: str) -> List[str]:
        return [value for other, value in self.headers if other == name]


class Response(NamedTuple):
    """A complete answer."""

    status: int
    headers: Headers
    body: bytes


def header_name(name: str) -> str:
    """Returns the name of a header in the form Http-Header."""
    return "-".join(part.capitalize() for part in name.split("-"))


#: headers that belong to one connection, one caller or one moment, and are not recorded
_NEVER_KEPT = frozenset((
    "Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Authentication-Info", "Te",
    "Trailer", "Transfer-Encoding", "Upgrade", "Set-Cookie", "Set-Cookie2", "Authorization", "Www-Authenticate", "Date", "Server",
    "Content-Length", "X-Correlation-Id", "Idempotent-Replayed", "Onced-Outcome", "Onced-Response-Omitted",
))
#: words in the names of headers that choose an account; for another account it is another
#: request
_ACCOUNT = ("account", "tenant", "org", "project", "workspace", "merchant", "company", "behalf", "impersonat", "stripecontext")
_OVERRIDES = ("X-Http-Method-Override", "X-Http-Method", "X-Method-Override")
_STATUS = {
    "idempotency_key_missing": 400, "idempotency_key_invalid": 400, "invalid_request": 400, "request_too_large": 413,
    "idempotency_key_expired": 410, "idempotency_key_conflict": 422, "idempotency_other_credentials": 422, "caller_unknown": 401,
    "idempotency_in_flight": 409, "idempotency_uncertain": 409, "idempotency_cancelled": 409, "idempotency_duplicate": 409,
    "idempotency_held": 409, "quota_exceeded": 429, "overloaded": 503, "idempotency_unavailable": 503,
}
_WAIT_HELPS = ("idempotency_in_flight", "quota_exceeded", "overloaded", "idempotency_unavailable")
_COMMITTED = Exception()
_OUTCOMES = {Exception: "committed", Failed: "failed", NotStarted: "released", Uncertain: "uncertain", Unrecorded: "unrecorded"}
_POLICY_AGE = 30.0  # seconds
_DECIDED = 3.0  # seconds that a claim, or the recording of an answer, may take


def part(*texts: str) -> bytes:
    """Joins texts, each with its length, so that different lists never have the same bytes."""
    return b"".join(len(text.encode()).to_bytes(8, "big") + text.encode() for text in texts)


def stored_key(sent: str, caller: str = "") -> str:
    """Returns the key of the record if the client's own key is not valid in the API, or
    belongs to one of several callers."""
    if not caller and re.fullmatch(r"[A-Za-z0-9._:-]{8,256}", sent) and not re.match("sent:|caller:|trade:", sent):
        return sent
    texts = (sent, caller) if caller else (sent,)
    return ("caller:" if caller else "sent:") + hashlib.sha256(b"onced stored key 1\n" + part(*texts)).hexdigest()


def nobody(identity: str) -> bool:
    """Reports whether an identity is a typical value for "not signed in"."""
    return identity.strip(" -0").lower() in ("", "null", "(null)", "nil", "none", "undefined")


class Guard:
    """Answers each request with a key once.

    caller: a function that returns who sent a request, as a value that never changes, such as a
        user's number. Different callers can then use the same key, and do not see each other's
        answers. Use ``"none"`` if there is only one caller, or if all may see each other's answers.
    paths: prefixes of the guarded paths. Default: all paths.
    methods: the guarded methods.
    key_required: whether a request without a key is refused. Otherwise it passes unguarded.
    ttl: how long an answer is replayed.
    wait: how long a duplicate waits for the first answer. Default: it gets 409 at once.
    lease: how long a key stays claimed if the program dies.
    probe: finds out what happened to a request whose handler raised an exception or died, when
        the request is repeated. It gets the key that was sent, and ``caller``: as members of the
        record, or in the URL. Its ``response`` is JSON, or an answer as in docs/gateways.md.
    """

    def __init__(self, client: Any, caller: Union[str, Callable[..., Any]], *, paths: Sequence[str] = ("/",),
                 methods: Sequence[str] = ("POST", "PUT", "PATCH", "DELETE"), key_required: bool = True, ttl: Optional[Duration] = None,
                 wait: Optional[Duration] = None, lease: Duration = 40.0, max_body: int = 1 << 20,
                 probe: Optional[Probe] = None) -> None:
        if caller != "none" and not callable(caller):
            raise TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone')
        if probe and callable(caller) and isinstance(probe.ask, str) and "{caller}" not in probe.ask:
            raise ValueError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did")
        self.caller = caller
        self.max_body = max_body
        self.world = client._cluster.world
        self._client = client
        self._cluster = Cluster(client._cluster.nodes, self.world, _DECIDED, _DECIDED)
        self._rule = "function" if callable(caller) else "none"
        self._paths, self._methods, self._key_required = tuple(paths), frozenset(methods), key_required
        self._ttl, self._wait, self._lease, self._probe = ttl, wait, lease, probe
        self._policy: Dict[str, Any] = {}
        self._asked = 0.0

    def guards(self, method: str, path: str, keyed: bool) -> bool:
        """Reports whether a request must go through serve."""
        return method.upper() in self._methods and path.startswith(self._paths) and (keyed or self._key_required)

    async def serve(self, request: Request, who: Callable[[], Awaitable[Any]], handle: Callable[[], Awaitable[Response]]) -> Response:
        """Answers a request: with handle if it is the first, otherwise with the recorded
        answer."""
        try:
            call, hold, recorded = await self._claim(request, who)
        except Failed as e:
            return _replay(e.response, e.code)
        except NotReplayable:
            return _problem(Refused("idempotency_duplicate", "it was answered before, and the answer was not kept"))
        except (Refused, Uncertain, NotStarted) as e:
            return _problem(e)
        if hold is None:
            return _replay(recorded, None)
        try:
            response = await self.world.work(handle, hold)
        except BaseException as e:
            told = await self.world.finish(hold.fail_with(e))
            log.warning("%s: the handler raised %r: %s", call.key, type(e).__name__, told)
            raise
        outcome = await self.world.finish(self._settle(hold, response))
        return Response(response.status, response.headers + [("Idempotent-Replayed", "false"), ("Onced-Outcome", outcome)], response.body)

    async def _claim(self, request: Request, who: Callable[[], Awaitable[Any]]) -> Tuple[Call, Optional[Hold], Any]:
        call = await self._call(request, who)
        try:
            return (call, *await self._cluster.claim(call))
        except Refused as e:
            if e.code != "idempotency_caller_changed":
                raise
        self._policy = {}  # it is out of date: form the key again
        call = await self._call(request, who)
        return (call, *await self._cluster.claim(call))

    async def _settle(self, hold: Hold, response: Response) -> str:
        """Records the outcome that an answer stands for (docs/gateways.md has the table)."""
        status = response.status
        recorded = _record(response, self._policy["maxResponseBytes"])

        async def say(hold: Hold) -> BaseException:
            if status in (401, 403, 407, 425, 429):
                return await hold.release(NotStarted(unbound=status < 425))
            if 400 <= status < 500 and status not in (408, 409):
                return await hold.fail(Failed(f"http_{status}", recorded))
            if not 200 <= status < 400:
                return await hold.fail_with(Exception(f"the answer was {status}"))
            try:
                await hold.commit(recorded)
                return _COMMITTED
            except Unrecorded as e:
                return e

        told = await say(hold)
        if isinstance(told, Unrecorded):
            # The caller gets the answer anyway, and it is recorded in the background.
            log.error("an answer is known and not recorded yet: %s", told)
            self.world.start(say(self._client._outcome(hold.attempt.key, hold.attempt.token)))
        return _OUTCOMES[type(told)]

    async def _call(self, request: Request, who: Callable[[], Awaitable[Any]]) -> Call:
        sent = _sent_key(request.lines("Idempotency-Key"))
        if len(request.body) > self.max_body:
            raise Refused("request_too_large", f"the body is larger than the {self.max_body} bytes that are guarded")
        identity = ""
        if self._rule == "function":
            try:
                identity = str(await who() or "")
            except Exception as e:
                log.warning("refused: it is not known who sent a request: %r", e)
            if nobody(identity):
                raise Refused("caller_unknown", "it is not known who sent the request; nothing was run")
        policy = await self._agree()
        more: Dict[str, Any] = {"callerEpoch": policy["epoch"]}
        if policy["formers"]:
            more["formerKeys"] = [stored_key(sent, identity if former == "function" else "") for former in policy["formers"]]
        if identity:
            secret = f"onced identity 1\nfunction\n{identity}".encode()
            more["credentialHash"] = "sha256-" + hmac.new(secret, f"0  {sent}".encode(), "sha256").hexdigest()
        key = stored_key(sent, identity)
        if key != sent and re.fullmatch(r"[\da-fA-F]{8}-[\da-fA-F]{4}-7[\da-fA-F]{3}-[89abAB][\da-fA-F]{3}-[\da-fA-F]{12}", sent):
            more["keyBornMs"] = int(sent[:13].replace("-", ""), 16)  # a UUIDv7 contains the time when it was created
        probe = self._probe and self._probe.of(sent, identity)
        return Call(key, _operation(request), _digested(request), self._ttl, self._lease, self._wait, more, probe)

    async def _agree(self) -> Dict[str, Any]:
        """Makes sure that the namespace identifies callers in the same way as this guard.
        Otherwise a repeated request could run twice."""
        if self._policy and time.monotonic() - self._asked < _POLICY_AGE:
            return self._policy
        told = await self._namespace("GET", {}, None)
        rule = told["policy"].get("caller") or ""
        if not rule:
            try:
                told = await self._namespace("PUT", {"caller": self._rule}, told["version"])
            except Refused as e:
                if e.code not in ("idempotency_stale_version", "forbidden"):
                    raise
                told = await self._namespace("GET", {}, None)
            rule = told["policy"].get("caller") or ""
        formers = told.get("formerCallers") or []
        if rule != self._rule or any(former not in ("", "none", "function") for former in formers):
            log.error('namespace %s tells callers apart by "%s" %s, and this service by "%s": onced ns set %s --caller %s',
                      told["name"], rule, formers, self._rule, told["name"], self._rule)
            raise Refused("idempotency_unavailable", "the service and its namespace tell callers apart in different ways; nothing was run")
        self._policy = {"epoch": told["callerEpoch"], "formers": formers, "maxResponseBytes": told["policy"].get("maxResponseBytes") or 1 << 16}
        self._asked = time.monotonic()
        return self._policy

    async def _namespace(self, method: str, body: Dict[str, Any], version: Optional[int]) -> Dict[str, Any]:
        def accept(answer: Answer) -> Dict[str, Any]:
            try:
                told: Dict[str, Any] = json.loads(answer.body)
                if told["name"] and told["policy"] is not None and told["callerEpoch"] >= 0:
                    return told
            except (ValueError, KeyError, TypeError):
                pass
            raise Unreadable("an answer that is no namespace")

        return await self._cluster.nodes.call("", body, time.monotonic() + _DECIDED, accept, method=method, version=version)


def _sent_key(lines: List[str]) -> str:
    """Returns the key from the Idempotency-Key header, plain or in quotes. There is no
    fallback: a part of a key, or one of two keys, would be a different key."""
    if not lines:
        raise Refused("idempotency_key_missing", "the request has no Idempotency-Key header: send one that names this intent")
    text = lines[0].strip(" \t")
    quoted = re.fullmatch(r'"((?:[ !#-\[\]-~]|\\["\\])*)"', text)
    if quoted:
        text = re.sub(r"\\(.)", r"\1", quoted[1])
    elif "," in text or text.startswith('"') or len(lines) > 1:
        raise Refused("idempotency_key_invalid", "the Idempotency-Key header has more than one key, or a broken one: send exactly one")
    if len(lines) > 1 or len(text) > 255 or not text.isprintable():
        raise Refused("idempotency_key_invalid", "an Idempotency-Key has 1 to 255 printable characters, and is there once")
    if not text.strip():
        raise Refused("idempotency_key_missing", "the Idempotency-Key header is empty: send a key that names this intent")
    return text


def _operation(request: Request) -> str:
    name = f"{request.method.upper()} {request.path}"
    if re.fullmatch(r"[ -~]{0,128}", name):
        return name
    return f"{request.method.upper()} {canonical.digest(name)}"


def _digested(request: Request) -> Dict[str, Any]:
    """Returns what makes one request different from another: its query, its body, and the
    account that it chooses."""
    what: Dict[str, Any] = {"query": request.query, "contentType": request.lines("Content-Type")}
    encoding = request.lines("Content-Encoding")
    if encoding:
        what["contentEncoding"] = encoding
    account: List[str] = []
    for name, value in sorted(request.headers, key=lambda line: line[0]):
        if any(word in re.sub("[-_.]", "", name.lower()) for word in _ACCOUNT) and not name.startswith("Sec-"):
            account += [name, value]
    host = "".join(request.lines("Host"))
    if _names_tenant(host):
        account += ["Host", host.lower()]
    if account:
        what["account"] = account
    methods = [value for name in _OVERRIDES for value in request.lines(name)]
    if methods:
        what["method"] = methods
    media = what["contentType"][0] if len(what["contentType"]) == 1 else ""
    kind = media.split(";")[0].strip().lower()
    if request.body and not encoding and (kind == "application/json" or kind.endswith("+json")):
        try:
            what["json"] = canonical.digest(_exact_json(request.body))
            return what
        except (ValueError, RecursionError, OverflowError):
            pass
    # Clients use a new boundary for each try.
    boundary = re.fullmatch(r'(multipart/[\w.+-]+); *boundary="?([^";]+)"?', media)
    if boundary:
        parts = (b"\r\n" + request.body).split(b"\r\n--" + boundary[2].encode())
        if len(parts) > 2:
            whole = b"".join(len(p).to_bytes(8, "big") + p for p in parts)
            what["contentType"], what["parts"] = [boundary[1].lower()], hashlib.sha256(whole).hexdigest()
            return what
    what["raw"] = hashlib.sha256(request.body).hexdigest()
    return what


def _exact_json(body: bytes) -> Any:
    """Parses JSON, and refuses documents that Python would change."""
    def exact(text: str) -> float:
        if Decimal(repr(float(text))) != Decimal(text):
            raise ValueError("a number that a float cannot hold")
        return float(text)

    def members(pairs: List[Tuple[str, Any]]) -> Dict[str, Any]:
        if len(dict(pairs)) < len(pairs):
            raise ValueError("a member twice")
        return dict(pairs)

    return json.loads(body.decode("utf-8"), parse_float=exact, object_pairs_hook=members)


def _names_tenant(host: str) -> bool:
    """Reports whether a Host header can choose an account. An IP address cannot, because it
    is that of one of several equal servers."""
    name = host if host.endswith("]") else re.sub(r":\d*$", "", host)
    try:
        ipaddress.ip_address(name.strip("[]"))
        return False
    except ValueError:
        return bool(name)


def _grouped(data: bytes) -> str:
    """Encodes bytes as text that does not look like a secret, so that redaction does not
    change it."""
    text = base64.b64encode(data).decode()
    return " ".join(text[i:i + 12] for i in range(0, len(text), 12))


def _ungrouped(text: str) -> bytes:
    return base64.b64decode(text.replace(" ", ""), validate=True)


def _record(response: Response, limit: int) -> Dict[str, Any]:
    """Returns an answer as it is recorded, without its body if that is too large."""
    gone = {header_name(name.strip()) for kind, value in response.headers if kind == "Connection" for name in value.split(",")}
    kept = sorted((h for h in response.headers if h[0] not in _NEVER_KEPT and h[0] not in gone), key=lambda h: h[0])
    recorded: Dict[str, Any] = {"status": response.status, "headersBase64": [_grouped(f"{name}: {value}".encode("latin-1")) for name, value in kept]}
    whole = dict(recorded, bodyBase64=_grouped(response.body))
    for form in (whole, recorded):
        if len(json.dumps(form)) <= limit:
            return form
    return {"status": response.status, "headers": []}


def _replay(recorded: Any, failure: Optional[str]) -> Response:
    """Converts a recorded outcome back to an answer. It was recorded by a gateway, or by a
    person."""
    status, headers, body = 200, [], recorded  # type: int, Headers, Any
    if failure is not None:
        status = int(failure[5:]) if re.fullmatch(r"http_[45]\d\d", failure) else 422
    omitted = False
    if isinstance(recorded, dict) and isinstance(recorded.get("status"), int):
        status = recorded["status"]
        told = recorded.get("headers") or []
        headers = [(name, value) for name, value in (told.items() if isinstance(told, dict) else told)]
        for line in recorded.get("headersBase64", ()):
            name, _, value = _ungrouped(line).decode("latin-1").partition(": ")
            headers.append((name, value))
        body = _ungrouped(recorded["bodyBase64"]) if "bodyBase64" in recorded else recorded.get("body")
        omitted = body is None
    if not isinstance(body, (bytes, str, type(None))):
        body = json.dumps(body)
        if not any(name == "Content-Type" for name, _ in headers):
            headers.append(("Content-Type", "application/json"))
    data = body if isinstance(body, bytes) else (body or "").encode()
    headers = [h for h in headers if h[0] not in _NEVER_KEPT] + [("Idempotent-Replayed", "true"), ("Content-Length", str(len(data)))]
    if omitted:
        headers.append(("Onced-Response-Omitted", "true"))
    return Response(status, headers, data)


def _problem(error: Error) -> Response:
    """Returns the answer for a request that was not run."""
    code, detail = error.code, str(error)
    if isinstance(error, Refused):
        detail = detail.partition(": ")[2]
    if code not in _STATUS:
        # Problems between this service and the cluster are not shown to its callers.
        log.error("refused: the cluster refuses this service: %s", error)
        code, detail = "idempotency_unavailable", "the cluster refuses this service, whose log says why; nothing was run"
    status, wait = _STATUS[code], code in _WAIT_HELPS
    body = json.dumps({
        "type": f"https://onced.dev/problems/{code}", "title": code.replace("_", " ").capitalize(), "status": status, "detail": detail,
        "code": code, "retryable": wait, "safeNewKey": code in ("idempotency_key_missing", "idempotency_key_invalid", "idempotency_cancelled"),
    }).encode()
    headers = [("Content-Type", "application/problem+json"), ("Content-Length", str(len(body))), ("Cache-Control", "no-store")]
    if wait:
        headers.append(("Retry-After", str(max(1, -int(-getattr(error, "retry_after", 0) // 1)))))
    return Response(status, headers, body)


__all__ = ["Guard", "Request", "Response", "header_name", "stored_key"]
