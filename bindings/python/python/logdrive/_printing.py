"""Tells whether an exception hook prints an exception as it is. Any other hook may mask the message."""

from __future__ import annotations

import contextlib
import sys
import threading
from types import FunctionType, MethodType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# These hooks print an exception as it is, or pass it on to the hook in one of these variables.
_PLAIN_PACKAGES = ("apport_python_hook", "exceptiongroup", "logdrive", "rich", "sentry_sdk", "typer")
_EARLIER_HOOKS = ("earlier_hook", "old_excepthook", "_original_except_hook")
# Those of `sys.excepthook`: the type, the exception and the traceback.
_ARGUMENT_COUNT = 3
# These instructions change neither the arguments of a call nor a condition.
_NEUTRAL_OPERATIONS = ("PUSH_NULL", "PRECALL", "TO_BOOL", "NOT_TAKEN")


def is_plain(hook: object) -> bool:
    """Returns whether a hook is Python's own or that of a known package, as are all that it calls."""
    earlier = _earlier_hooks(hook)
    return earlier is not None and all(map(is_plain, earlier))


def shows_message(hook: object, first_hook: object) -> bool:
    """Like `is_plain`, but the hooks that were set after `first_hook` may also just pass the exception on."""
    if hook is first_hook:
        return is_plain(hook)

    earlier = _earlier_hooks(hook)
    if earlier is not None:
        return all(shows_message(it, first_hook) for it in earlier)
    return any(it is not hook and shows_message(it, first_hook) for it in _callees(hook))


def _earlier_hooks(hook: object) -> list[object] | None:
    """Returns the hooks that a known one calls, or None for an unknown one."""
    if hook is sys.__excepthook__ or hook is getattr(threading, "__excepthook__", None):
        return []
    if type(hook) is not FunctionType or str(hook.__globals__.get("__name__")).partition(".")[0] not in _PLAIN_PACKAGES:
        return None

    variables = _variables_of(hook)
    return [variables[it] for it in _EARLIER_HOOKS if it in variables]


def _variables_of(function: FunctionType) -> dict[str, Any]:
    """Returns the values of the names that a function has before it is called."""
    code = function.__code__
    cells = zip(code.co_freevars, function.__closure__ or ())
    defaults = zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()))
    variables = {**function.__globals__, **dict(defaults), **(function.__kwdefaults__ or {})}
    for name, cell in cells:
        # A cell is empty until its variable is assigned.
        with contextlib.suppress(ValueError):
            variables[name] = cell.cell_contents
    return variables


def _callees(hook: Any) -> list[object]:
    """Returns the functions to which a hook always passes its own arguments."""
    is_method = type(hook) is MethodType
    function = hook.__func__ if is_method else hook
    if type(function) is not FunctionType:
        return []

    try:
        names = _names_called_with_arguments(function, is_method)
        variables = _variables_of(function) | (vars(hook.__self__) if is_method else {})
    except (ImportError, TypeError):
        # `dis` is out of reach after `chroot`, or the object has no `__dict__`.
        return []
    return [variables[it] for it in names if it in variables]


def _names_called_with_arguments(function: FunctionType, is_method: bool) -> list[str]:
    """Reads the bytecode, because nothing tells afterwards whether Python's own hook has run."""
    import dis

    code = function.__code__
    parameters = list(code.co_varnames[is_method : code.co_argcount][:_ARGUMENT_COUNT])
    if not parameters:
        # The name of `*arguments` follows those of the keyword-only parameters.
        parameters = list(code.co_varnames[code.co_argcount + code.co_kwonlyargcount :][:1])

    names = []
    loaded: list[Any] = []
    # The instructions before this offset may be skipped.
    certain_from = 0
    # Those before this one run only for Ctrl-C, which is never sent.
    skipped_until = 0
    # The value of the condition that has just been computed, if that is known.
    condition: bool | None = None
    for instruction in dis.get_instructions(code):
        operation = instruction.opname
        if instruction.offset < skipped_until or operation in _NEUTRAL_OPERATIONS:
            continue

        # Some instructions have two operands.
        operands = instruction.argval if type(instruction.argval) is tuple else (instruction.argval,)
        is_certain = instruction.offset >= certain_from
        is_changed = operation.startswith("STORE") and any(it in parameters for it in operands)
        if is_changed or operation.startswith(("RETURN", "RAISE")):
            break

        known = condition
        condition = _test_for_interrupt(instruction, loaded, parameters)
        if known is not None and operation.startswith("POP_JUMP"):
            skipped_until = instruction.argval if operation.endswith(str(known).upper()) else 0
        elif instruction.opcode in dis.hasjrel or instruction.opcode in dis.hasjabs:
            certain_from = max(certain_from, instruction.argval)
        elif operation.startswith("LOAD"):
            loaded += operands if is_certain and operation != "LOAD_CONST" else [None]
        elif operation.startswith("CALL") and loaded[-2:-1] == ["with_traceback"]:
            # The method returns its exception.
            del loaded[-2:]
        elif operation.startswith("CALL") and _has_exception(loaded[-len(parameters) :], parameters):
            names += loaded[-len(parameters) - 1 : -len(parameters)]
            loaded = []
        else:
            loaded = []
    return names


def _test_for_interrupt(instruction: Any, loaded: list[Any], parameters: list[str]) -> bool | None:
    """Returns the result for any other exception, if an instruction compares a parameter with `KeyboardInterrupt`."""
    if loaded[-1:] != ["KeyboardInterrupt"] or not any(it in parameters for it in loaded[-2:-1]):
        return None

    if instruction.opname.startswith("CALL"):
        return False if loaded[-3:-2] in (["issubclass"], ["isinstance"]) else None
    if instruction.opname == "IS_OP":
        # The operand is 1 for `is not`.
        return bool(instruction.arg)
    return {"==": False, "!=": True}.get(instruction.argval) if instruction.opname == "COMPARE_OP" else None


def _has_exception(arguments: list[Any], parameters: list[str]) -> bool:
    """The traceback may differ, because it does not have the message."""
    return len(arguments) == len(parameters) and arguments[:2] == parameters[:2]
