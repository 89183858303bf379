"""What the native module calls in the layers above it, which it may not import.

Each of those layers assigns its own entry when it is imported.
"""

from __future__ import annotations

from collections.abc import Callable

# From level control: whether the application has set this logger's level since `logdrive level` did.
has_later_level: Callable[[str], bool]
# From the handlers: describes a handler's formatter, as the native `Format` reads it.
Translation: Callable[[object], object]
