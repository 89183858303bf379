"""The direct API: the Python half of `logdrive.Client`, and the `SharedClient` of a handler.

* `_exit` flushes the clients wherever Python ends a process, with `_signals` and `_uvicorn`.
* `_excepthook` ships their flight recorders at an uncaught exception, and `_printing` tells what the
  program's own hook does with it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from types import TracebackType

from logdrive import _native
from logdrive._base import _environment, _warnings
from logdrive._client import _exit
from logdrive._errors import UnavailableError
from logdrive._types import DeliveryWarning

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Self

    from logdrive._logged_record import LoggedRecord

_Callback = Callable[[DeliveryWarning], object]
_LEVELS = ("trace", "debug", "info", "warn", "error", "fatal")


class Client(_native.Client):
    """A thread-safe client, and the logger for the topic in its URL.

        Client("receivers://h1:9092,h2:9092/app-logs?name=shop", linger="5ms", spool_dir="/var/spool/app")

    Keyword options, with underscores for dots, override the URL, which overrides `LOGDRIVE_*`
    environment variables. The URL defaults to `LOGDRIVE_URL`; `memory://` captures records for tests.
    `destination_central=URL` adds a destination, and `destination_central_level="warn"` sets one
    of its options.

    Outages and losses are issued as a `DeliveryWarning`, or passed to `on_warning`, during the next
    log call, flush or close.

    Threads and files are created by the first record, so a client can be opened before a fork. It is
    closed by `close`, a `with` block or garbage collection, and flushed at exit.

    Raises ConfigurationError or StorageError. If the native module does not load on Linux, it raises
    UnavailableError, unless the only destination is the console. `fail_fast=True` raises for the console
    too, and `fail_fast=False` always opens a client that has a `failure`.
    """

    __slots__ = ("_opened_with",)
    _opened_with: tuple[str | None, dict[str, Any]]
    # Set only on a client that has a `failure`.
    _needs_native_module: bool
    _is_shared = False

    def __new__(
        cls,
        url: str | None = None,
        /,
        *,
        on_warning: _Callback | None = None,
        fail_fast: bool | None = None,
        **options: Any,
    ) -> Self:
        # A warning reaches only one callback, so clients with different ones are not shared.
        client = super().__new__(cls, url, id(on_warning) if cls._is_shared else None, **options)
        if client.failure is not None:
            must_fail = client._needs_native_module if fail_fast is None else fail_fast
            if must_fail:
                raise UnavailableError(f"cannot load the native module: {client.failure}")

        options.pop("_before_opening", None)
        client._opened_with = (url, options if fail_fast is None else {**options, "fail_fast": fail_fast})
        client._on_warning = on_warning
        _exit.watch(client)
        return client

    def __init__(
        self,
        url: str | None = None,
        /,
        *,
        on_warning: _Callback | None = None,
        fail_fast: bool | None = None,
        **options: Any,
    ) -> None:
        super().__init__()

    @property
    def failure(self) -> str | None:
        """Why the native module failed to load on Linux, or None.

        After a failure, records go to standard error, and log calls, `flush` and `close` return False.
        """
        return getattr(self, "_failure", None)

    def take_records(self) -> list[LoggedRecord]:
        """Removes and returns the records of a `memory://` client. Empty for other clients."""
        from logdrive._logged_record import LoggedRecord

        records = self._take_records()
        return [LoggedRecord(level, topic, key, text, dict(pairs)) for level, topic, key, text, pairs in records]

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if isinstance(error, Exception) or (isinstance(error, SystemExit) and error.code):
            self.dump()
        self.close()

    def __copy__(self) -> Client:
        return self

    def __deepcopy__(self, memo: object) -> Client:
        return self

    def __reduce__(self) -> tuple[Callable[..., Client], tuple[object, ...]]:
        """Pickles the configuration and level. Another process opens its own client, once."""
        return _reopen, (*self._opened_with, self._level_name())

    def _addresses(self) -> list[str]:
        """Returns the URL of each destination as it was spelled, without its options."""
        url, options = self._opened_with
        urls = [url or options.get("url") or _environment.variable("LOGDRIVE_URL")]
        urls += re.findall(r"[?&]destination\.\w+=([^&]*)", urls[0])
        urls += [value for name, value in options.items() if name.startswith("destination") and "://" in str(value)]
        return [address_of(it) for it in urls]

    def _level_name(self) -> str:
        return _LEVELS[self._level]

    def __repr__(self) -> str:
        url, _ = self._opened_with
        # The query may hold credentials.
        shown = (url or "$LOGDRIVE_URL").partition("?")[0]
        return f"<logdrive.Client {shown}{' closed' if self.closed else ''}>"


class SharedClient(Client):
    """A handler's client. Those with equal options use the same files, threads and connections."""

    __slots__ = ()
    _is_shared = True

    def _close_unless_stalled(self) -> None:
        """During a stall or an outage, it returns at once and delivery continues in the background."""
        if not self._release():
            _warnings.follow_closed(self)

    def _opened_again(self, before_opening: Callable[[], None] | None = None) -> SharedClient:
        """Returns a new client with the same configuration, level and callback."""
        url, options = self._opened_with
        client = SharedClient(url, on_warning=self._on_warning, _before_opening=before_opening, **options)
        client.set_level(self._level_name())
        return client


def address_of(url: str) -> str:
    """Returns a URL without its options."""
    return url.partition("?")[0].rstrip("/")


def _reopen(url: str | None, options: dict[str, Any], level: str | None = None) -> Client:
    for client in _exit.clients():
        if isinstance(client, Client) and client._opened_with == (url, options) and not client.closed:
            return client
    client = Client(url, **options)
    if level is not None:
        client.set_level(level)
    return client
