"""Tells `follow` and the handlers of each other's presence, to which both adapt."""

from __future__ import annotations

from collections.abc import Callable

# Whether there is a follower, which gets the records of the program's own handlers.
is_following = False
# Whether the program has created a `logdrive.Handler`. Until then, no record needs to look for one.
has_our_handlers = False
# What runs at the creation of each.
on_new_handler: list[Callable[[], None]] = []


def expect_our_handlers() -> None:
    """Notes that a `logdrive.Handler` may get records."""
    global has_our_handlers
    has_our_handlers = True
    for callback in on_new_handler:
        callback()
