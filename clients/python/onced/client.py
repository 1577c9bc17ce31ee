"""The clients Onced and AsyncOnced."""

from __future__ import annotations

import contextlib
import functools
import inspect
import re
from typing import TYPE_CHECKING, Any, Awaitable, Callable, Dict, Hashable, Iterable, Optional, Sequence, Set, TypeVar, Union, overload

from . import _span
from ._arguments import Key, correlation_of, key_of, name_of, request_of, stored_key_of
from ._declared import of_request
from ._given import UNNAMED_NAMESPACE, default_endpoints, endpoints_of, env, namespace_of
from ._hold import Call, Cluster, Hold
from ._http import Http, Trust
from ._keys import Digested, Respelled, refuse_missing_part, valid
from ._namesakes import refuse_namesake
from ._nodes import Nodes
from ._open_transactions import refuse_inside_transaction, watching_connections
from ._probe import Probe
from ._results import replay, result_of
from ._returns import Converter
from ._token import Token
from ._tx import Database, isolated, transact
from ._tx_adapters import chooser, is_connection
from ._values import Duration, seconds, window
from ._world import Loop, Threads, run
from .errors import Failed, NotStarted

if TYPE_CHECKING:
    from ._decorators import AsyncConverted, AsyncRecorded, Awaiting, Blocking, Converted, Recorded

T = TypeVar("T")


class _Client:
    """The common part of both clients. The arguments say how to reach the cluster:

    endpoints: base URLs of nodes, the nearest first: as arguments, in a list, or in one text with
        commas. Default: ``ONCED_ENDPOINTS``.
    namespace: the namespace of the keys. ``ONCED_NAMESPACE`` does not set it, and if that variable
        names another namespace than ``default``, this argument is required.
    token, token_file: the credentials. Default: ``ONCED_TOKEN`` or ``ONCED_TOKEN_FILE``. The
        file is read again when it changes. Without TLS a token is sent only to this machine.
    ca_file: the CA certificates for https:// nodes. Default: ``ONCED_CA_FILE``.
    certificate: a client certificate, with its key next to it. Default: ``ONCED_CLIENT_CERT``.
    budget: how many seconds a call may take to be decided.
    try_timeout: after how many seconds the next node is tried.
    settle_timeout: for how many seconds a call waits until its outcome is recorded. After that it
        raises Unrecorded, and the client keeps trying in the background.
    discovery: whether the client asks the nodes for the other nodes of the cluster, and uses
        them after the endpoints.
    lineage: the lineage of the cluster, as ``onced status`` shows it. Responses of other clusters are
        discarded. Default: ``ONCED_LINEAGE``, or else the first cluster that responds. ``"any"`` turns this off.
    batch: whether concurrent calls share requests.
    transport: sends the calls instead of HTTP, for example an ``oncedtest.Cluster``.
    """

    _world: Callable[[], Any]

    def __init__(self, *endpoints: Union[str, Iterable[str]], namespace: str = UNNAMED_NAMESPACE, token: Optional[str] = None,
                 token_file: Optional[str] = None, ca_file: Optional[str] = None, certificate: Optional[str] = None, budget: float = 10.0,
                 try_timeout: float = 5.0, settle_timeout: float = 30.0, discovery: bool = True, transport: Any = None,
                 lineage: Optional[str] = None, batch: bool = True) -> None:
        nodes = endpoints_of(endpoints) or default_endpoints(given_empty=bool(endpoints))
        if token is None and token_file is None:
            token, token_file = env("ONCED_TOKEN"), env("ONCED_TOKEN_FILE")
        namespace = namespace_of(namespace)
        self._leave_writes: Set[Hashable] = set()  # the functions that have returned with uncommitted writes
        world = self._world()
        self._transport = transport or Http(world, Trust(ca_file or env("ONCED_CA_FILE"), certificate or env("ONCED_CLIENT_CERT")))
        show = Token(token, None if token else token_file)
        asked = Nodes(nodes, namespace, show, self._transport, world, try_timeout, discovery and transport is None,
                      (lineage or "").strip() or env("ONCED_LINEAGE"), batch)
        self._cluster = Cluster(asked, world, budget, settle_timeout)

    @overload
    def once(self: Blocking, *, key: Key, returns: Callable[..., T], operation: Optional[str] = None,
             request: Optional[Callable[..., Any]] = None, ttl: Optional[Duration] = None, lease: Optional[Duration] = None,
             wait: Optional[Duration] = None, probe: Optional[Probe] = None, redrive_for: Optional[Duration] = None,
             former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
             keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> Converted[T]: ...

    @overload
    def once(self: Blocking, *, key: Key, returns: None = None, operation: Optional[str] = None,
             request: Optional[Callable[..., Any]] = None, ttl: Optional[Duration] = None, lease: Optional[Duration] = None,
             wait: Optional[Duration] = None, probe: Optional[Probe] = None, redrive_for: Optional[Duration] = None,
             former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
             keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> Recorded: ...

    @overload
    def once(self: Awaiting, *, key: Key, returns: Callable[..., T], operation: Optional[str] = None,
             request: Optional[Callable[..., Any]] = None, ttl: Optional[Duration] = None, lease: Optional[Duration] = None,
             wait: Optional[Duration] = None, probe: Optional[Probe] = None, redrive_for: Optional[Duration] = None,
             former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
             keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> AsyncConverted[T]: ...

    @overload
    def once(self: Awaiting, *, key: Key, returns: None = None, operation: Optional[str] = None,
             request: Optional[Callable[..., Any]] = None, ttl: Optional[Duration] = None, lease: Optional[Duration] = None,
             wait: Optional[Duration] = None, probe: Optional[Probe] = None, redrive_for: Optional[Duration] = None,
             former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
             keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> AsyncRecorded: ...

    def once(self, *, key: Key, operation: Optional[str] = None, request: Optional[Callable[..., Any]] = None,
             returns: Optional[Callable[[Any], Any]] = None, ttl: Optional[Duration] = None, lease: Optional[Duration] = None,
             wait: Optional[Duration] = None, probe: Optional[Probe] = None, redrive_for: Optional[Duration] = None,
             former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
             keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> Any:
        """Makes a function run once for each key. Every other call gets what it returned.

        key: identifies the call: a template such as ``"charge:{order_id}"``, or a function of the
            arguments. If the API would refuse the key, it is stored as ``stored_key(key)``.
        operation: the kind of work. Default: the name of the function, which no second function with the
            same key template may have.
        former_operations: the names that the operation had before it was renamed. Their records
            count as its own.
        request: a function of the arguments that returns what the caller wants done. The same key
            with another request is a Conflict. Default: the arguments by name, without ``self``, so
            that the same call in another language is the same request. A new parameter or field does not
            change the request while it has its default. The class of a model counts, unless it is the only
            one that the annotation allows.
        added_fields: the parameters and fields that deploys have added, by name, at any depth. Only these
            may be missing from a record's request, and ``[]`` allows none. Default: any, with a warning.
        unseen_fields: the fields that need not be compared. A request with any other field that cannot be
            compared, such as one that a pydantic model excludes or masks, is refused.
        outside_database: the effect is no row of the caller's database, as with a card's charge. Otherwise
            a call inside ``tx`` or a transaction of Django raises RuntimeError, and a function that leaves
            uncommitted writes on a connection among its arguments, or on a session of SQLAlchemy that
            ``self`` or another argument holds, makes its key uncertain.
        keep_sent_key: if the key is stored as a digest, operators see it in clear while it is unsettled.
            It then also lies in the cluster's log and backups.
        correlation_id: the id by which operators find the call in your logs: a template or a function,
            like ``key``. Default: that of the guarded request or call around this one.
        returns: a pydantic model, a dataclass, or a function that converts the recorded result. Without it,
            dataclasses and models come back as dicts.
        ttl: how long the outcome is replayed.
        lease: how long the key stays claimed if this program dies. The default of both is set in
            the namespace.
        wait: how long to wait if another call is in progress. Default: raise InFlight at once.
        probe: finds out what happened if the key is uncertain. It is asked for as long as ``wait``
            says, and at least once, before Uncertain is raised.
        redrive_for: for this long after the first attempt, a call runs an uncertain key again. Every
            effect must go to a receiver that runs ``attempt().effect_id`` once, and remembers it for
            longer than this.

        An exception of the function says what happened to its work: ``NotStarted``,
        ``Failed``, or any other exception. After any other exception the outcome is not
        known, and the work does not run again.
        """
        return self._decorator(None, key=key, operation=operation, request=request, returns=returns, ttl=ttl, lease=lease, wait=wait,
                               probe=probe, redrive_for=redrive_for, former_operations=former_operations, added_fields=added_fields,
                               unseen_fields=unseen_fields, keep_sent_key=keep_sent_key, correlation_id=correlation_id, outside_database=outside_database)

    @overload
    def tx(self: Blocking, conn: Any, *, key: Key, returns: Callable[..., T], **options: Any) -> Converted[T]: ...

    @overload
    def tx(self: Blocking, conn: Any, *, key: Key, returns: None = None, **options: Any) -> Recorded: ...

    @overload
    def tx(self: Awaiting, conn: Any, *, key: Key, returns: Callable[..., T], **options: Any) -> AsyncConverted[T]: ...

    @overload
    def tx(self: Awaiting, conn: Any, *, key: Key, returns: None = None, **options: Any) -> AsyncRecorded: ...

    def tx(self, conn: Any, *, key: Key, **options: Any) -> Any:
        """Like ``once``, for a function whose only effects are in PostgreSQL. It runs in a
        transaction, together with a row in the table ``onced_effects``. After a crash, the
        next call finds that row or runs the function, so no person is needed.

        conn: what the function uses: a connection of psycopg 3 or asyncpg, or a session of SQLAlchemy.
            Or a function of the arguments that returns it. It must not be in a transaction, or be used
            by anything else during the call.
        options: those of ``once``, and ``isolation``, such as ``"serializable"``. ``redrive_for`` is
            24 hours by default.

        ``Failed`` undoes the function's changes and is recorded. Other exceptions roll back,
        and become the cause of ``NotStarted``. After ``Uncertain``, call again.
        """
        return self._decorator(isolated(chooser(conn, self._cluster.world.blocking), options.pop("isolation", None)), key=key, **options)

    def _decorator(self, database: Optional[Callable[..., Database]], *, key: Key, operation: Optional[str] = None,
                   request: Optional[Callable[..., Any]] = None, returns: Optional[Callable[[Any], Any]] = None, ttl: Optional[Duration] = None,
                   lease: Optional[Duration] = None, wait: Optional[Duration] = None, probe: Optional[Probe] = None,
                   redrive_for: Optional[Duration] = None, former_operations: Sequence[str] = (),
                   added_fields: Optional[Sequence[str]] = None, unseen_fields: Sequence[str] = (),
                   keep_sent_key: bool = False, correlation_id: Optional[Key] = None, outside_database: bool = False) -> Any:
        if redrive_for is not None:
            window(redrive_for)
        elif database:
            redrive_for = "24h"
        converter = returns if isinstance(returns, Converter) else Converter(returns)

        def decorate(function: Callable[..., Any]) -> Any:
            self._check(function)
            name, asked = stored_key_of(function, key), request_of(function, request)
            correlation = None if correlation_id is None else correlation_of(function, correlation_id)
            usual = Call("", name_of(function) if operation is None else operation, None, ttl, lease, wait,
                         probe=probe, redrive_for=redrive_for, converter=None if returns is None else converter, former_operations=_names(former_operations),
                         function=None if request else function, declared=of_request(function, request), **_fields(added_fields, unseen_fields))
            if operation is None:
                refuse_namesake(self._transport, self._cluster.nodes.namespace, usual.operation, function, key)
            identity = usual.operation, getattr(inspect.unwrap(function), "__code__", None)  # the same for all that a factory makes

            async def once_if_durable(this: Call, arguments: Sequence[Any], work: Callable[[], Awaitable[Any]]) -> Any:
                blocking = self._cluster.world.blocking
                await refuse_inside_transaction(this.operation, blocking)
                return await self._cluster.once(this, watching_connections(this.operation, identity, self._leave_writes, arguments, blocking, work))

            def call(args: Sequence[Any], kwargs: Dict[str, Any], work: Callable[[], Awaitable[Any]]) -> Any:
                this = usual.of(asked(*args, **kwargs), name(*args, **kwargs))
                if isinstance(this.key, Respelled):
                    this.former_keys = [str(former) for former in this.key.former if valid(former)]
                    this.key = this.key.current
                if isinstance(this.key, Digested):
                    this.sent_key = this.key.sent if keep_sent_key else None
                    this.key = str(this.key)
                if correlation:
                    this.correlation_id = correlation(*args, **kwargs)
                if database is None:
                    return self._cluster.once(this, work) if outside_database else once_if_durable(this, (*args, *kwargs.values()), work)
                db = database(*args, **kwargs)
                if request is None:
                    this.request = {argument: value for argument, value in this.request.items() if not is_connection(value, db)}
                return transact(self._cluster, this, db, work)

            return self._wrap(function, call, converter)

        return decorate

    def _check(self, function: Callable[..., Any]) -> None:
        raise NotImplementedError

    def _wrap(self, function: Any, call: Callable[..., Any], returns: Callable[[Any], Any]) -> Any:
        raise NotImplementedError

    def _outcome(self, key: str, token: str) -> Hold:
        """Returns what settles an attempt that has ended."""
        told = {"record": {"key": key}, "token": token, "attempt": 0, "leaseRemainingMs": 0}
        hold = Hold(self._cluster, told, 0.0, Call(key))
        hold.has_effect = True  # the caller knows, if it says all_attempts
        return hold


class Onced(_Client):
    """A client for blocking programs. Threads can share it, and it can be created before a
    process forks."""

    __doc__ += "\n" + (_Client.__doc__ or "").split("\n", 1)[1]
    _world = Threads

    def claim(self, key: str, *, request: Any = None, operation: str = "", ttl: Optional[Duration] = None,
              lease: Optional[Duration] = None, wait: Optional[Duration] = None, probe: Optional[Probe] = None,
              redrive_for: Optional[Duration] = None, former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None,
              unseen_fields: Sequence[str] = (), correlation_id: Optional[str] = None, outside_database: bool = False) -> "Claim":
        """Claims a key for code that is not a function::

            with client.claim("charge:7", request=order) as claim:
                if claim.mine:
                    claim.commit(bank.pay(order))
            receipt = claim.response

        The arguments are those of ``once``. ``probe`` is asked only before the block. If the
        block ends without a known outcome, the next caller asks.
        """
        return Claim(self._cluster, Call(key, operation, request, ttl, lease, wait, probe=probe, redrive_for=redrive_for,
                                         former_operations=_names(former_operations), correlation_id=correlation_id, **_fields(added_fields, unseen_fields)), outside_database)

    def commit(self, key: str, token: str, response: Any = None) -> None:
        """Records that the work of an uncertain attempt was done."""
        run(self._outcome(key, token).commit(response))

    def fail(self, key: str, token: str, code: str, response: Any = None, *, all_attempts: bool = False) -> None:
        """Records that the work of an uncertain attempt has failed, and must not be tried
        again. See ``Failed`` for ``all_attempts``."""
        _settled(run(self._outcome(key, token).fail(Failed(code, response, all_attempts=all_attempts))))

    def release(self, key: str, token: str) -> None:
        """Records that the work of an uncertain attempt was not done, and will not be."""
        _settled(run(self._outcome(key, token).release(NotStarted())))

    def get(self, key: str) -> Dict[str, Any]:
        """Returns the record of a key as in the API. Raises Refused with the code
        ``idempotency_not_found`` if there is none."""
        return run(self._cluster.get(key))

    def cancel(self, key: str, reason: str) -> None:
        """Makes sure that a key never starts, even if a request for it arrives later."""
        run(self._cluster.cancel(key, reason))

    def resolve(self, key: str, token: str, verdict: str, *, actor: str, reason: str, response: Any = None, code: Optional[str] = None,
                sure: bool = False, all_attempts: bool = False) -> None:
        """Records what happened to an uncertain key that somebody else held: its work is
        ``committed``, has ``failed``, or was ``not_applied`` and will not be. This needs the
        role operator, which also sees the token in ``get``.

        sure: allows ``not_applied`` before the lease has ended. It means that nothing the holder has
            sent can still take effect.
        all_attempts: the verdict holds for every attempt with the record's ``effectId``.
        """
        run(self._cluster.resolve(key, token, verdict, actor, reason, **_members(verdict, response, code, sure, all_attempts)))

    def probe(self, key: str, probe: Probe) -> Dict[str, Any]:
        """Asks once what happened to a key, and settles it if the answer is certain. Returns
        the record. Raises Uncertain with the reason if the key remains uncertain."""
        return run(probe.once(self._cluster, key, self._cluster.budget))

    def close(self) -> None:
        """Completes the work in the background, and closes the connections."""
        run(self._cluster.close())
        self._transport.close()

    def __enter__(self) -> "Onced":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _check(self, function: Callable[..., Any]) -> None:
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"{name_of(function)} is a coroutine function: use AsyncOnced")
        _no_generator(function)

    def _wrap(self, function: Any, call: Callable[..., Any], returns: Callable[[Any], Any]) -> Any:
        @functools.wraps(function)
        def guarded(*args: Any, **kwargs: Any) -> Any:
            async def work() -> Any:
                return function(*args, **kwargs)

            return returns(run(call(args, kwargs, work)))

        return guarded


class AsyncOnced(_Client):
    """A client for asyncio programs. Close it before the loop ends, so that it can complete
    its work in the background."""

    __doc__ += "\n" + (_Client.__doc__ or "").split("\n", 1)[1]
    _world = Loop

    def claim(self, key: str, *, request: Any = None, operation: str = "", ttl: Optional[Duration] = None,
              lease: Optional[Duration] = None, wait: Optional[Duration] = None, probe: Optional[Probe] = None,
              redrive_for: Optional[Duration] = None, former_operations: Sequence[str] = (), added_fields: Optional[Sequence[str]] = None,
              unseen_fields: Sequence[str] = (), correlation_id: Optional[str] = None, outside_database: bool = False) -> "AsyncClaim":
        """Claims a key for code that is not a function::

            async with client.claim("charge:7", request=order) as claim:
                if claim.mine:
                    await claim.commit(await bank.pay(order))
            receipt = claim.response

        The arguments are those of ``once``. ``probe`` is asked only before the block. If the
        block ends without a known outcome, the next caller asks.
        """
        return AsyncClaim(self._cluster, Call(key, operation, request, ttl, lease, wait, probe=probe, redrive_for=redrive_for,
                                              former_operations=_names(former_operations), correlation_id=correlation_id, **_fields(added_fields, unseen_fields)), outside_database)

    async def commit(self, key: str, token: str, response: Any = None) -> None:
        """Records that the work of an uncertain attempt was done."""
        await self._outcome(key, token).commit(response)

    async def fail(self, key: str, token: str, code: str, response: Any = None, *, all_attempts: bool = False) -> None:
        """Records that the work of an uncertain attempt has failed, and must not be tried
        again. See ``Failed`` for ``all_attempts``."""
        _settled(await self._outcome(key, token).fail(Failed(code, response, all_attempts=all_attempts)))

    async def release(self, key: str, token: str) -> None:
        """Records that the work of an uncertain attempt was not done, and will not be."""
        _settled(await self._outcome(key, token).release(NotStarted()))

    async def get(self, key: str) -> Dict[str, Any]:
        """Returns the record of a key as in the API. Raises Refused with the code
        ``idempotency_not_found`` if there is none."""
        return await self._cluster.get(key)

    async def cancel(self, key: str, reason: str) -> None:
        """Makes sure that a key never starts, even if a request for it arrives later."""
        await self._cluster.cancel(key, reason)

    async def resolve(self, key: str, token: str, verdict: str, *, actor: str, reason: str, response: Any = None, code: Optional[str] = None,
                      sure: bool = False, all_attempts: bool = False) -> None:
        """Records what happened to an uncertain key that somebody else held: its work is
        ``committed``, has ``failed``, or was ``not_applied`` and will not be. This needs the
        role operator, which also sees the token in ``get``.

        sure: allows ``not_applied`` before the lease has ended. It means that nothing the holder has
            sent can still take effect.
        all_attempts: the verdict holds for every attempt with the record's ``effectId``.
        """
        await self._cluster.resolve(key, token, verdict, actor, reason, **_members(verdict, response, code, sure, all_attempts))

    async def probe(self, key: str, probe: Probe) -> Dict[str, Any]:
        """Asks once what happened to a key, and settles it if the answer is certain. Returns
        the record. Raises Uncertain with the reason if the key remains uncertain."""
        return await probe.once(self._cluster, key, self._cluster.budget)

    async def close(self) -> None:
        """Completes the work in the background, and closes the connections."""
        for hold in list(self._cluster.lazy):
            hold.stop()  # its caller may never go on
        await self._cluster.close()
        if isinstance(self._transport, Http):
            await self._transport.dismiss()
        self._transport.close()

    async def __aenter__(self) -> "AsyncOnced":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _check(self, function: Callable[..., Any]) -> None:
        _no_generator(function)

    def _wrap(self, function: Any, call: Callable[..., Any], returns: Callable[[Any], Any]) -> Any:
        @functools.wraps(function)
        async def guarded(*args: Any, **kwargs: Any) -> Any:
            async def work() -> Any:
                value = function(*args, **kwargs)
                return await value if inspect.isawaitable(value) else value

            return returns(await call(args, kwargs, work))

        return guarded


class _Claimed:
    """A key inside a with block. If the block ends without an outcome, nobody knows what
    happened, and the work does not run again."""

    def __init__(self, cluster: Cluster, call: Call, outside_database: bool = False) -> None:
        self._cluster, self._call, self._outside_database = cluster, call, outside_database
        self._hold: Optional[Hold] = None
        self._span: Optional[_span.Span] = None
        self.response: Any = None  #: the outcome, of this or an earlier attempt

    @property
    def mine(self) -> bool:
        """Whether this caller must do the work."""
        return self._hold is not None

    @property
    def attempt(self) -> Any:
        """This attempt, if mine is true: its token, the attempt before it, and whether the
        lease is lost."""
        return self._held().attempt

    def _held(self) -> Hold:
        if self._hold is None:
            raise RuntimeError(f"{self._call.key} is not this caller's to settle: look at claim.mine")
        return self._hold

    async def _refuse_inside_transaction(self, consequence: str) -> None:
        if not self._outside_database:
            await refuse_inside_transaction(self._call.operation or "claim", self._cluster.world.blocking, consequence)

    async def _begin(self) -> None:
        refuse_missing_part(self._call.key)
        await self._refuse_inside_transaction("Nothing was run")
        span = self._span = _span.start(self._cluster.nodes.namespace, self._call.operation)
        try:
            # The span is not current in the block, which may end in another task.
            with span.active() if span else contextlib.nullcontext():
                self._hold, record = await self._cluster.claim(self._call, span)
            self.response = None if self._hold else replay(record)
        except BaseException as e:
            self._end_span(e)
            raise

    def _end_span(self, error: Optional[BaseException]) -> None:
        span, self._span = self._span, None
        if span:
            span.end(error)

    async def _commit(self, response: Any) -> None:
        await self._refuse_inside_transaction("The key was not committed")
        try:
            self.response = await self._cluster.world.finish(self._held().commit(response))
        except BaseException as e:
            self._end_span(e)
            raise

    async def _end(self, error: Optional[BaseException]) -> None:
        if self._hold is None or self._hold.settled:
            return self._end_span(None)
        if error is None:
            self._hold.came_back = "the block ended without a verdict"
        try:
            raise await self._cluster.world.finish(self._hold.fail_with(error or Exception("the block ended without a verdict")))
        except BaseException as e:
            self._end_span(e)
            raise


class Claim(_Claimed):
    """See Onced.claim."""

    def commit(self, response: Any = None) -> None:
        """Records that the work was done, and its result. If it failed or did not start,
        raise ``Failed`` or ``NotStarted`` instead."""
        run(self._commit(response))

    def __enter__(self) -> "Claim":
        run(self._begin())
        return self

    def __exit__(self, _: Any, error: Optional[BaseException], __: Any) -> None:
        run(self._end(error))


class AsyncClaim(_Claimed):
    """See AsyncOnced.claim."""

    async def commit(self, response: Any = None) -> None:
        """Records that the work was done, and its result. If it failed or did not start,
        raise ``Failed`` or ``NotStarted`` instead."""
        await self._commit(response)

    async def __aenter__(self) -> "AsyncClaim":
        await self._begin()
        return self

    async def __aexit__(self, _: Any, error: Optional[BaseException], __: Any) -> None:
        await self._end(error)


def _members(verdict: str, response: Any, code: Optional[str], sure: bool, all_attempts: bool) -> Dict[str, Any]:
    members: Dict[str, Any] = {"sure": True} if sure else {}
    if all_attempts:
        members["allAttempts"] = True
    if code is not None:
        members["errorCode"] = code
    if response is not None or verdict == "committed":
        members.update(result_of(response, "resolve", Converter(None)).members)
        if "response" not in members:
            raise TypeError("the response has more than 1 MiB of encoded bytes, or cannot be stored exactly: the log says why")
    return members


def _names(names: Sequence[str]) -> Sequence[str]:
    return (names,) if isinstance(names, str) else tuple(names)


def _fields(added: Optional[Sequence[str]], unseen: Sequence[str]) -> Dict[str, Any]:
    options = {"unseen_fields": unseen} if added is None else {"added_fields": added, "unseen_fields": unseen}
    for option, given in options.items():
        names = options[option] = _names(given) if isinstance(given, Iterable) else (given,)
        for name in names:
            if not isinstance(name, str) or not name.strip() or re.search(r"[.,]", name):
                raise ValueError(f'{option}: {name!r} is not the name of a field. List bare names, as in ["currency", "note"]')
    return options


def _settled(error: BaseException) -> None:
    """Ignores the error that a successful settlement returns, and raises any other."""
    if not isinstance(error, (Failed, NotStarted)):
        raise error


def _no_generator(function: Callable[..., Any]) -> None:
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name_of(function)} is a generator: its work is not done when it returns")


__all__ = ["AsyncClaim", "AsyncOnced", "Claim", "Key", "Onced", "key_of", "seconds"]
