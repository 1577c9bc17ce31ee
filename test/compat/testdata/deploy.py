"""A program of 0.3.0, before and after a deploy that renames a function and adds a parameter."""

import os

from onced import Conflict, Onced

client = Onced()
KEY = os.environ["RUN"] + ":{order}"


@client.once(key=KEY)
def charge(order: str, amount: int) -> int:
    print("ran")
    return amount


@client.once(key=KEY, former_operations=["charge"])
def pay(order: str, amount: int, coupon: str = "") -> int:
    print("ran")
    return amount


if os.environ["DEPLOY"] == "before":
    print(charge("7001", 10))
else:
    print(pay("7001", 10))
    try:
        print(pay("7001", 10, "spring"))
    except Conflict:
        print("conflict")
