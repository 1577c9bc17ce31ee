"""Takes the payment of an order once, and then mails and ships it. docs/code/payments.md explains it."""

from __future__ import annotations

import logging
import time
from typing import Any

from onced import Conflict, Error, Expired, Failed, NotReplayable, NotStarted, Onced, Uncertain, attempt
from services import Declined, Services
from steps import fulfilment
from store import Store, Submission

WINDOW = 18 * 3600  # seconds for which a charge is repeated. The provider remembers an id for 24 hours.

log = logging.getLogger("shop")


class Shop:
    def __init__(self, client: Onced, store: Store, services: Services) -> None:
        self.client = client
        self.store = store

        @client.once(key="charge:{order}", redrive_for=WINDOW, wait="10s", correlation_id="{submission}")
        def charge(order: int, submission: str, card: str, amount: int) -> dict[str, str]:
            try:
                payment = services.charge(card, amount, attempt().effect_id_with(), attempt().key)
            except Declined as e:
                raise NotStarted("declined", unbound=True) from e
            return {"payment": payment, "submission": submission}

        steps = {
            "mail": lambda order: services.mail(order, attempt().key),
            "ship": lambda order: services.ship(order, attempt().key),
        }
        self._charge = charge
        self._fulfil = fulfilment(client, steps, name="orders")

    def pay(self, order: int, submission_id: str, card: str) -> dict[str, str]:
        """Handles a click on "pay". It never asks the shop's tables whether the order is paid."""
        submission = self.store.submit(order, submission_id, card)
        self._settle(submission)
        if self.store.submission(order, submission_id).state == "closed":
            self._settle_earlier(order)
        self._deliver(order)
        return self._response(self.store.submission(order, submission_id))

    def retry(self, older_than: float = 0) -> None:
        """Goes on with unfinished work, because onced starts nothing by itself. Call it from a timer."""
        before = time.time() - older_than
        for submission in self.store.unsettled():
            if submission.created <= before:
                self._settle(submission)
        for order in self.store.undelivered(before):
            self._deliver(order)

    def _settle(self, submission: Submission) -> None:
        if submission.state == "open" and time.time() < submission.created + WINDOW:
            self._send(submission)
        elif submission.state in ("open", "review") and self._read_verdict(submission.order):
            self.store.close(submission, "closed")

    def _settle_earlier(self, order: int) -> None:
        """Settles the submission that has the order's key, which another one has met."""
        for earlier in self.store.unsettled(order):
            self._settle(earlier)
        self._read_verdict(order)

    def _send(self, submission: Submission) -> None:
        order = submission.order
        try:
            receipt = self._charge(order, submission.id, submission.card, self.store.order(order).amount)
        except (Conflict, Failed):  # the key is not for this submission, which must never be sent again
            self.store.close(submission, "closed")
        except Expired as e:
            self._ended_before(submission, paid=e.verdict == "committed")
        except NotReplayable:  # an operator or an import has committed the key without a receipt
            self._ended_before(submission, paid=True)
        except NotStarted as e:
            if isinstance(e.__cause__, Declined):
                self.store.close(submission, "declined")
        except Error as e:  # it stays open, and is sent again
            log.warning("order %s is not settled: %s", order, e)
            if isinstance(e, Uncertain) and isinstance(e.__cause__, NotStarted):
                log.error("order %s needs an operator: a redrive was declined, and cannot release the key", order)
                self.store.close(submission, "review")
        else:
            self._received(submission, receipt)

    def _received(self, submission: Submission, receipt: Any) -> None:
        if isinstance(receipt, dict) and receipt.get("submission") == submission.id:
            self.store.record_payment(submission, receipt["payment"])
        else:  # an operator has written it, or an import, whose keys are replayed to every request
            self._ended_before(submission, paid=True)

    def _ended_before(self, submission: Submission, paid: bool) -> None:
        if paid:
            self.store.mark_paid(submission.order)
        self.store.close(submission, "closed")

    def _read_verdict(self, order: int) -> bool:
        """Notes if onced has the order as paid, and returns whether no charge of it is unsettled."""
        try:
            record = self.client.get(f"charge:{order}")
        except Error as e:
            return e.code == "idempotency_not_found"
        if "committed" in (record["status"], record.get("verdict")):
            self.store.mark_paid(order)
        return record["status"] not in ("pending", "uncertain")

    def _deliver(self, order: int) -> None:
        if self.store.order(order).state != "paid":
            return
        try:
            self._fulfil(str(order))
        except Failed as e:
            log.error("order %s is paid and cannot be delivered: %s", order, e)
            self.store.finish(order, "failed")
        except Error as e:  # the timer tries again
            log.warning("order %s is not delivered yet: %s", order, e)
        else:
            self.store.finish(order, "shipped")

    def _response(self, submission: Submission) -> dict[str, str]:
        if submission.state == "paid":
            return {"status": "paid", "payment": submission.payment}
        if submission.state == "open":
            return {"status": "pending"}
        if self.store.order(submission.order).state != "new":
            return {"status": "already paid"}
        return {"status": "not charged" if submission.state == "closed" else "declined"}
