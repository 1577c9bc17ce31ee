"""Do something only once: a charge, an e-mail, a job.

::

    from onced import Onced, NotStarted, Failed

    client = Onced("http://127.0.0.1:4747")

    @client.once(key="charge:{order_id}")
    def charge(order_id, amount):
        return bank.pay(amount)

However often ``charge("7", 10)`` is called, and on however many machines, it runs once. All
other calls get what it returned. By default that is replayed for a day, and the key never runs
again. See https://github.com/onced/onced.
"""

import sys

if sys.version_info < (3, 15):  # pip checks this, but PYTHONPATH does not
    raise ImportError("onced requires Python 3.15 or newer")

from ._current import Attempt, attempt
from ._keys import stored_key
from ._probe import Probe
from ._tx import Database
from ._version import __version__ as __version__
from .client import AsyncClaim, AsyncOnced, Claim, Onced
from .errors import Conflict, Error, Expired, Failed, InFlight, NotReplayable, NotStarted, Refused, Unavailable, Uncertain, Unrecorded

__all__ = [
    "AsyncClaim", "AsyncOnced", "Attempt", "Claim", "Conflict", "Database", "Error", "Expired", "Failed", "InFlight", "NotReplayable",
    "NotStarted", "Onced", "Probe", "Refused", "Unavailable", "Uncertain", "Unrecorded", "attempt", "stored_key",
]
