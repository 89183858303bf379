"""Reads the objects of `logging`, loguru and structlog, for level control, the handlers and `follow`.

* `_originals` tells the methods of `logging` from replacements, and `_roles` tells what a handler does.
* `_fields`, `_events` and `_loguru_format` read the records of the three frameworks, and `_masking`
  applies `redact` to them.
* `_presence` says whether the program has a follower or a `logdrive.Handler`.
"""
