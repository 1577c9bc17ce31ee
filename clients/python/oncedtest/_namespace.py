"""The keys of one namespace, by the rules of docs/reference/semantics.md with the default policy."""

from __future__ import annotations

import json
import math
import re
import secrets
import time
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Dict, List, Optional, Tuple

from onced import canonical
from onced._log import warn_once
from onced._values import seconds

from ._secrets import json_contains_secret

_DAY = 86400.0
_RETENTION = 7 * _DAY
_MAX_RESPONSE_BYTES = 256 << 10
_EARLIEST_KEY_CREATION = 1_609_459_200  # the start of 2021: an earlier time is taken for random bits
_UUID7 = re.compile(r"([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", re.IGNORECASE)


class Clock:
    """What the namespaces of a cluster share."""

    def __init__(self) -> None:
        self.now = float(int(time.time()))
        self._last_token = 0

    def next_fencing_token(self) -> str:
        self._last_token = max(self._last_token + 1, int(self.now * 1e6))
        return str(self._last_token)


class Refusal(Exception):
    def __init__(self, code: str, detail: str = "", **members: Any) -> None:
        super().__init__(code)
        self.code, self.members = code, dict(members, detail=detail)


@dataclass
class _EffectIdAndRedriveWindow:
    """What the attempts of a claim with redriveFor share."""

    id: str
    since: float
    until: float
    redrives: int = 0


def stamp(moment: float) -> str:
    return datetime.fromtimestamp(moment, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"


def _is_later_than(moment: float, other: float) -> bool:
    return moment - other > 5e-7  # sums of floats are not exact


def _requested_lease_seconds(body: Dict[str, Any]) -> float:
    return min(seconds(body.get("lease") or 30), 3600)


def _key_creation_time(key: str, body: Dict[str, Any]) -> float:
    """Returns when a key was created, if it is a UUIDv7 or its caller says so. Otherwise it returns 0."""
    uuid = _UUID7.fullmatch(key)
    created = float(int(uuid[1] + uuid[2], 16) if uuid else body.get("keyBornMs", 0)) / 1000
    return created if created >= _EARLIEST_KEY_CREATION else 0.0


class Record:
    """The state of one key."""

    def __init__(self, created: float, key_created: float) -> None:
        self.created, self.key_created = created, key_created
        self.kept_forever = False  # for ever
        self.attempt = 0
        self.spent_attempt_ids: List[str] = []  # attemptIds whose claim was released
        self.state = "released"  # pending, doubted, committed, failed or released
        self.unbound = True  # the next claim may be for another request
        self.unbinds_if_not_applied = False  # by its doubt
        self.outcome: Dict[str, Any] = {}
        self.canonical_outcome = ("", "")  # with which outcomes are compared
        self.identity: Tuple[str, str] = ("", "")
        self.digest_version = 0
        self.credentials = self.attempt_id = self.token = ""
        self.lease_ends = self.doubted = self.settled = self.ttl = self.window_at_release = 0.0
        self.ended = ""  # how the previous attempt ended
        self.effect: Optional[_EffectIdAndRedriveWindow] = None
        self.operator_fields: Dict[str, str] = {}  # what tells an operator which request the attempt was

    def was_redriven(self) -> bool:
        return bool(self.effect and self.effect.redrives)

    def lease_remaining(self, now: float) -> float:
        return max(0.0, self.lease_ends - now) / 1.001

    def redrive_window_fields(self) -> Dict[str, Any]:
        if not self.effect:
            return {}
        return {"redriveUntil": stamp(self.effect.until), **({"redrives": self.effect.redrives} if self.was_redriven() else {})}

    def retained_until(self) -> float:
        """Returns when the record is due for removal. That is never while it is pending or uncertain."""
        if self.state in ("committed", "failed"):
            return self.settled + self.ttl + _RETENTION
        if self.state == "released":
            return max(self.settled + self.ttl, self.window_at_release)
        return math.inf

    def status(self, now: float) -> str:
        if self.state in ("committed", "failed") and now >= self.settled + self.ttl:
            return "expired"
        if self.state == "doubted" or self.state == "pending" and now >= self.lease_ends:
            return "uncertain"
        return self.state


class Namespace:
    """The cluster's lock guards it."""

    def __init__(self, name: str, clock: Clock, keep_forever: bool) -> None:
        self.records: Dict[str, Record] = {}
        self._name, self._clock, self._keep_forever = name, clock, keep_forever
        self._caller, self._caller_in_use = "", False
        self._horizon = 0.0  # a key that was created until then may have been removed

    @property
    def _now(self) -> float:
        return self._clock.now

    def answer(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        """Answers one call, or raises Refusal."""
        handler = {"": self._update_and_get_policy, "reserve": self._reserve_key, "commit": self._commit_or_fail, "fail": self._commit_or_fail,
                   "release": self._release_claim, "extend": self._extend_lease, "doubt": self._mark_uncertain, "abandon": self._abandon_unused_claim,
                   "resolve": self._resolve_uncertain_key, "records": self._get_or_list_records}.get(op)
        if handler is None:
            raise Refusal("route_not_found", f"oncedtest does not know {op}")
        return handler(op, body)

    def sweep(self) -> None:
        """Removes the records whose time is over, or keeps them for ever."""
        for key, record in list(self.records.items()):
            if record.kept_forever or _is_later_than(record.retained_until(), self._now):
                continue
            if record.state == "released":
                del self.records[key]
            elif self._keep_forever:
                record.kept_forever, record.effect = True, None
            else:
                del self.records[key]
                self._horizon = max(self._horizon, record.created, record.key_created if record.key_created <= self._now + _DAY else 0.0)

    def _update_and_get_policy(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        for name in sorted(body.keys() - {"caller", "keepForever"}):
            warn_once("oncedtest ignores %s in the policy of a namespace: test that with a real cluster, such as onced dev", name)
        if body.get("caller", self._caller) != self._caller:
            self._caller, self._caller_in_use = body["caller"], False
        self._keep_forever = body.get("keepForever", self._keep_forever)
        policy = {"caller": self._caller, "maxResponseBytes": _MAX_RESPONSE_BYTES, **({"keepForever": True} if self._keep_forever else {})}
        return 200, {"name": self._name, "version": 1, "callerEpoch": 1, "callerInUse": self._caller_in_use, "policy": policy}

    def _reserve_key(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        key, attempt_id = body.get("key") or "", body["attemptId"]
        if not key.strip():
            raise Refusal("idempotency_key_missing", "key is missing: send one that names this intent")
        if not re.fullmatch(r"[A-Za-z0-9._:-]{8,256}", key):
            raise Refusal("idempotency_key_invalid", "a key has 8 to 256 letters, digits and . _ : -")
        window = seconds(body.get("redriveFor", 0))
        if "redriveFor" in body and not 1 <= window <= 30 * _DAY:
            raise Refusal("invalid_request", "redriveFor is not from 1s to 720h")

        names = (key, *body.get("formerKeys", ()))
        key = next((name for name in names if name in self.records and self.records[name].state != "released"), key)
        try:
            return self._reserve_record(key, attempt_id, window, body)
        except Refusal as e:
            e.members["key"] = key
            raise

    def _reserve_record(self, key: str, attempt_id: str, window: float, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        key_created = _key_creation_time(key, body)
        if key not in self.records and 0 < key_created <= self._horizon:
            raise Refusal("idempotency_key_expired", "keys of this age have expired and cannot be run again")
        record = self.records.setdefault(key, Record(self._now, key_created))
        status = record.status(self._now)
        if status == "expired":
            raise Refusal("idempotency_key_expired", verdict=record.state)

        identity = (body.get("requestHash") or canonical.digest(body.get("request")), body.get("operation", ""))
        if record.identity != identity and not (status == "released" and record.unbound):
            other = [what for what, old, new in zip(("another request", "another operation"), record.identity, identity) if old != new]
            raise Refusal("idempotency_key_conflict", "the key was used with " + " and ".join(other))
        if status in ("committed", "failed"):
            if record.credentials != body.get("credentialHash", ""):
                raise Refusal("idempotency_other_credentials")
            return 200, {"outcome": "replayed", "record": self._record_to_json(key, record)}

        resumed = status != "released" and record.attempt_id == attempt_id
        if resumed and record.state == "doubted":
            raise Refusal("idempotency_uncertain")
        if not resumed:
            if status == "uncertain" and not record.effect and not window:
                raise Refusal("idempotency_uncertain", "nobody knows whether it was done")
            if attempt_id in record.spent_attempt_ids:
                raise Refusal("idempotency_attempt_spent")
            if status == "pending":
                # A client that waits tries again soon.
                raise Refusal("idempotency_in_flight", retryAfterMs=10)

            if status == "uncertain":
                self._admit_redrive_or_refuse(record, body, window)
            else:
                record.effect = self._reuse_or_create_effect_and_window(record, identity, body, window) if window else None
            self._caller_in_use |= bool(body.get("callerEpoch")) and not self._caller
            if (record.identity, record.credentials) != (identity, body.get("credentialHash", "")):
                record.digest_version = getattr(body, "digest_version", 0)
            record.attempt, record.token, record.attempt_id = record.attempt + 1, self._clock.next_fencing_token(), attempt_id
            record.state, record.unbound, record.identity = "pending", False, identity
            record.credentials = body.get("credentialHash", "")
            record.ttl = seconds(body.get("ttl") or _DAY)
            record.operator_fields = {name: body[name] for name in ("sentKey", "correlationId") if body.get(name)}

        response = self._grant_or_extend_lease(record, body)
        response.update(outcome="reserved", token=record.token, attemptId=attempt_id, attempt=record.attempt, resumed=resumed,
                        record=self._record_to_json(key, record))
        if record.effect:
            response.update(record.redrive_window_fields(), effectId=record.effect.id)
        else:
            response["exclusive"] = True
        if record.ended:
            response["previousAttempt"] = {"attempt": record.attempt - 1, "ended": record.ended}
        return 201, response

    def _reuse_or_create_effect_and_window(self, record: Record, identity: Tuple[str, str], body: Dict[str, Any], window: float) -> _EffectIdAndRedriveWindow:
        """Returns the effect of a new claim. It is the same after a release by the holder, which may have been wrong."""
        effect = record.effect
        if effect and record.ended == "released" and record.identity == identity:
            effect.until = min(effect.until, effect.since + window)
            if not _is_later_than(self._now + _requested_lease_seconds(body), effect.until):
                return effect
        return _EffectIdAndRedriveWindow(secrets.token_hex(16), self._now, self._now + window)

    def _admit_redrive_or_refuse(self, record: Record, body: Dict[str, Any], window: float) -> None:
        """Lets a reserve take over an uncertain key, by the rules of docs/keys/redrive.md."""
        effect = record.effect
        if not effect or not window or record.credentials != body.get("credentialHash", ""):
            raise Refusal("idempotency_uncertain", "it is not redriven: both attempts need redriveFor, and the same credentials")
        until = min(effect.until, effect.since + window)
        if _is_later_than(self._now + max(_requested_lease_seconds(body), record.lease_remaining(self._now)), until):
            raise Refusal("idempotency_uncertain", "it is not redriven: a lease would end after the window")
        if record.state == "doubted" and _is_later_than(record.doubted + min(2 ** effect.redrives, 60), self._now):
            raise Refusal("idempotency_in_flight", "a retry after a pause redrives it: advance the clock", retryAfterMs=10)
        effect.until, effect.redrives, record.ended = until, effect.redrives + 1, "lapsed"
        record.spent_attempt_ids = [*record.spent_attempt_ids, record.attempt_id][-8:]

    def _grant_or_extend_lease(self, record: Record, body: Dict[str, Any]) -> Dict[str, Any]:
        max_lease = record.effect.until - self._now if record.effect and record.was_redriven() else _DAY
        if not _is_later_than(max_lease, 0):
            raise Refusal("idempotency_uncertain", "the window for redrives is over")
        record.lease_ends = max(record.lease_ends, self._now + min(_requested_lease_seconds(body), max_lease) * 1.001)
        left = round(1000 * min(record.lease_remaining(self._now), max_lease))
        return {"leaseRemaining": f"{left}ms", "leaseRemainingMs": left}

    def _record_for_fencing_token(self, body: Dict[str, Any]) -> Record:
        """Returns the record that the token belongs to."""
        if not body.get("token"):
            raise Refusal("idempotency_token_missing", "send the token of the reserve")
        record = self.records.get(body["key"])
        if record is None or not record.attempt:
            raise Refusal("idempotency_not_found")
        if record.token != body["token"]:
            raise Refusal("idempotency_stale_token", "another attempt holds the key")
        return record

    def _commit_or_fail(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._record_for_fencing_token(body)
        outcome: Dict[str, Any] = {name: body[name] for name in ("response", "errorCode", "responseOmitted") if name in body}
        state = "committed" if op == "commit" else "failed"
        canonical_outcome = (state, canonical.canonical(outcome))
        if len(json.dumps(outcome.get("response"), separators=(",", ":"), ensure_ascii=False).encode()) > _MAX_RESPONSE_BYTES:
            outcome = {"responseOmitted": True, **{name: v for name, v in outcome.items() if name == "errorCode"}}
        if record.state in ("committed", "failed"):
            if record.canonical_outcome != canonical_outcome:
                raise Refusal("idempotency_already_settled", record=self._record_to_json(body["key"], record))
        elif op == "fail" and record.was_redriven() and not body.get("allAttempts"):
            raise Refusal("idempotency_uncertain", "an earlier attempt may have succeeded: see allAttempts")
        else:
            record.state, record.outcome, record.canonical_outcome, record.settled = state, outcome, canonical_outcome, self._now
            record.ttl = seconds(body.get("ttl") or record.ttl)
            if json_contains_secret(outcome.get("response")):
                warn_once("oncedtest does not redact the result of %r, but a real cluster removes its secrets, and a retry then gets %s, "
                          "unless the namespace has --redact false", record.identity[1], "NotReplayable" if op == "commit" else "the failure without them")
        return 200, {"outcome": state, "record": self._record_to_json(body["key"], record)}

    def _record_unless_committed_or_failed(self, body: Dict[str, Any], error_if_released: str = "") -> Record:
        record = self._record_for_fencing_token(body)
        if record.state in ("committed", "failed"):
            raise Refusal("idempotency_already_settled", record=self._record_to_json(body["key"], record))
        if record.state == "released" and error_if_released:
            raise Refusal(error_if_released)
        return record

    def _release_claim(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._record_unless_committed_or_failed(body)
        if record.state != "released":
            if record.was_redriven() if op == "release" else record.effect and not body.get("allAttempts"):
                raise Refusal("idempotency_uncertain", "another attempt with the effect id may have run: see allAttempts")
            record.state, record.ended, record.unbound, record.lease_ends = "released", "released", bool(body.get("unbound")), 0.0
            record.settled = self._now
            record.window_at_release = record.effect.until if record.effect and op == "release" else 0.0
            record.spent_attempt_ids = [*record.spent_attempt_ids, record.attempt_id][-8:]
        return 200, {"outcome": "released", "record": self._record_to_json(body["key"], record)}

    def _extend_lease(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._record_unless_committed_or_failed(body, "idempotency_stale_token")
        if record.state == "doubted":
            raise Refusal("idempotency_uncertain")
        return 200, {"outcome": "extended", **self._grant_or_extend_lease(record, body), "record": self._record_to_json(body["key"], record)}

    def _mark_uncertain(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._record_unless_committed_or_failed(body, "idempotency_stale_token")
        if record.state != "doubted":
            record.state, record.doubted, record.unbinds_if_not_applied = "doubted", self._now, bool(body.get("unbound"))
            record.operator_fields["doubtReason"] = body.get("reason", "")
        return 200, {"outcome": "doubted", "record": self._record_to_json(body["key"], record)}

    def _abandon_unused_claim(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        for key in (body["key"], *body.get("formerKeys", ())):
            record = self.records.get(key)
            if record and record.attempt_id == body["attemptId"] and record.state in ("pending", "doubted", "released"):
                own = {"key": key, "token": record.token}
                may_have_run = record.state == "doubted" or record.state == "pending" and record.was_redriven()
                return self._mark_uncertain("doubt", own) if may_have_run else self._release_claim("release", own)
        return 200, {"outcome": "unclaimed"}

    def _resolve_uncertain_key(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record, verdict = self._record_for_fencing_token(body), body["verdict"]
        under_way = record.state == "doubted" and verdict == "not_applied" and not body.get("sure") and self._now < record.lease_ends
        if under_way or record.status(self._now) == "pending":
            raise Refusal("idempotency_in_flight", retryAfterMs=10)
        if verdict == "not_applied":
            hands_on_effect = record.state == "released" and record.ended == "released" and record.effect
            if hands_on_effect and body.get("unbound") and not record.unbound and not body.get("allAttempts"):
                raise Refusal("idempotency_uncertain", "another attempt with the effect id may have run: see allAttempts")
            ended = record.ended if record.state == "released" and not (record.effect and body.get("allAttempts")) else verdict
            unbinds = bool(body.get("unbound")) or record.state == "doubted" and record.unbinds_if_not_applied
            self._release_claim(op, body)
            record.ended = ended
            record.unbound |= unbinds
        elif record.state != verdict or "response" in body or "errorCode" in body:
            self._commit_or_fail("commit" if verdict == "committed" else "fail", body)
        return 200, {"outcome": "resolved", "record": self._record_to_json(body["key"], record)}

    def _get_or_list_records(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        if not body["key"]:
            return 200, {"records": [self._record_to_json(key, record) for key, record in self.records.items()]}
        record = self.records.get(body["key"])
        if record is None or not record.attempt:
            raise Refusal("idempotency_not_found")
        shown = dict(self._record_to_json(body["key"], record), version=1, requestHash=record.identity[0])
        if record.digest_version:
            shown["digestVersion"] = record.digest_version
        unsettled = record.state in ("pending", "doubted")
        shown.update({name: text for name, text in record.operator_fields.items() if unsettled or name == "correlationId"})
        if unsettled:
            shown["leaseExpiresAt"] = stamp(record.lease_ends)
        if record.state == "released" and record.unbound or record.state == "doubted" and record.unbinds_if_not_applied:
            shown["unbound"] = True
        if shown["status"] == "uncertain":
            shown["token"] = record.token
            if record.effect:
                shown["effectId"] = record.effect.id
                if _is_later_than(record.effect.until, self._now + record.lease_remaining(self._now)):
                    shown["redrivable"] = True
        if record.state == "doubted":
            shown["doubtedAt"] = "some time ago"
        return 200, shown

    def _record_to_json(self, key: str, record: Record) -> Dict[str, Any]:
        status = record.status(self._now)
        shown = {"key": key, "status": status, "operation": record.identity[1], "attempt": record.attempt, **record.redrive_window_fields()}
        if record.state in ("committed", "failed"):
            shown.update({name: v for name, v in record.outcome.items() if status != "expired" or name == "errorCode"})
        return shown
