"""The shop's calls to other companies. Each carries its onced key, which a restore of the cluster needs."""

from __future__ import annotations

import requests
import stripe


class Declined(Exception):
    """The provider has responded that it did not charge, and will not."""


class Services:
    def __init__(self, url: str) -> None:
        self.url = url
        # The SDK's own retries would be safe, since they have the same id. Without them, the example shows a redrive.
        self.stripe = stripe.StripeClient("sk_test_mock", base_addresses={"api": url}, max_network_retries=0)

    def charge(self, card: str, amount: int, effect_id: str, key: str) -> str:
        """Returns the id of the payment. After any error but Declined, the card may have been charged."""
        try:
            intent = self.stripe.v1.payment_intents.create(
                {
                    "amount": amount,
                    "currency": "eur",
                    "payment_method": card,
                    "confirm": True,
                    "error_on_requires_action": True,
                    "metadata": {"onced_key": key},
                },
                {"idempotency_key": effect_id},
            )
        except (stripe.CardError, stripe.InvalidRequestError) as e:
            raise Declined(e.code) from e
        if intent.status != "succeeded":
            raise RuntimeError(f"payment {intent.id} is {intent.status}")
        return intent.id

    def mail(self, order: str, key: str) -> None:
        self._post("/mails", order, key)

    def ship(self, order: str, key: str) -> None:
        self._post("/shipments", order, key)

    def _post(self, path: str, order: str, key: str) -> None:
        requests.post(self.url + path, data={"order": order, "onced_key": key}, timeout=30).raise_for_status()
