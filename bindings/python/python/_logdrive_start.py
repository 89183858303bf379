"""Runs at the start of each interpreter, from `logdrive.start`.

It is outside the package, because a program without the variable must not pay for importing that.
"""

import os
import sys

# A virtual environment's files may be read twice.
_has_run = False


def start() -> None:
    """Imports logdrive, which then follows `logging`, if `PYTHON_LOGDRIVE_URL` is set."""
    global _has_run
    if _has_run or not os.environ.get("PYTHON_LOGDRIVE_URL"):
        return
    _has_run = True

    try:
        from logdrive import _follow
    except ImportError as error:
        if "subinterpreter" not in str(error):
            raise
        if sys.stderr is not None:
            # One write, because the workers of a pool start at the same time.
            sys.stderr.write("logdrive: the records of a subinterpreter are not sent; log in the main interpreter\n")
    else:
        _follow.was_set_at_start = True
