"""Says what the error of a call means for the message, event or row behind it."""

from onced import Error, Expired, Failed, Refused, Uncertain

DONE = "done"  # acknowledge it
FAILED = "failed"  # done, too: the failure is final and recorded
AGAIN = "again"  # it did not run, or a retry can settle it: deliver it again
PERSON = "person"  # another delivery would not help, and it may not be done

_FOR_PEOPLE = (
    "idempotency_uncertain", "unrecorded", "idempotency_key_conflict", "idempotency_other_credentials", "idempotency_cancelled",
    "idempotency_key_missing", "idempotency_key_invalid", "invalid_request", "request_too_large",
)


def sort(error: Error) -> str:
    if isinstance(error, Failed):
        return FAILED
    if isinstance(error, Expired):  # without a verdict, the key is too old to tell
        return {"committed": DONE, "failed": FAILED}.get(error.verdict or "", PERSON)
    if isinstance(error, Refused) and error.code == "idempotency_duplicate":
        return FAILED if (error.verdict or (error.record or {}).get("status")) == "failed" else DONE
    if isinstance(error, Uncertain) and error.redrive_until:  # after the window, the error has none
        return AGAIN
    if error.code == "not_replayable":
        return DONE
    return PERSON if error.code in _FOR_PEOPLE else AGAIN
