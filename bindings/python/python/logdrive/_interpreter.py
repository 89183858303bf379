"""Detects a subinterpreter, in which logdrive must not start Python threads.

Ending a subinterpreter that has a second thread crashes the process. Joining the thread at exit is
too late: `_xxsubinterpreters` checks for threads before it runs any exit handler.
"""

import sys


def _is_subinterpreter() -> bool:
    if sys.version_info >= (3, 12):
        # The native module cannot be imported in one.
        return False
    try:
        interpreters = __import__("_xxsubinterpreters")
    except ImportError:
        return False
    return bool(interpreters.get_current() != interpreters.get_main())


IS_SUBINTERPRETER = _is_subinterpreter()
