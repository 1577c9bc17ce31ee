"""Makes the charges in $CHARGES at $API with Stripe's SDK, and prints the id or error code of each."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import stripe

stripe.enable_telemetry = False
charges = stripe.StripeClient("sk_test_mock", base_addresses={"api": os.environ["API"]}, max_network_retries=6).v1.charges


def charge(description: str) -> tuple[str, str]:
    try:
        return description, charges.create({"amount": 1000, "currency": "eur", "description": description}).id
    except stripe.StripeError as error:
        return description, error.error.code if error.error else str(error)


with ThreadPoolExecutor() as pool:
    print(json.dumps(dict(pool.map(charge, os.environ["CHARGES"].split()))))
