"""A program of 0.9.0 whose results have these sizes as JSON. It prints "ran" for each effect, and what each call gave."""

import os

from onced import NotReplayable, Onced


def text_of(size: int) -> str:
    return "x " * (size // 2 - 1)


@Onced().once(key=os.environ["RUN"] + ":{size}")
def report(size: int) -> str:
    print("ran")
    return text_of(size)


for size in 900_000, 1 << 20, (1 << 20) + 2:
    try:
        print(size, "whole" if report(size) == text_of(size) else "altered")
    except NotReplayable:
        print(size, "not replayable")
