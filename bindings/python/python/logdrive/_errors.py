"""Errors raised when opening a client or stream. Log calls do not raise them."""


class Error(Exception):
    """Base class of all errors. `code` is the name of the matching C result code, if there is one."""

    code = "INTERNAL"


class ConfigurationError(Error, ValueError):
    """An option name, value or combination is invalid."""

    code = "CONFIGURATION"


class InvalidArgumentError(Error, ValueError):
    """An argument is malformed; the message names it."""

    code = "INVALID_ARGUMENT"


class StorageError(Error, OSError):
    """A file, directory or memory mapping could not be created."""

    code = "IO"


class TooManyStreamsError(Error):
    """The limit of 64 streams per client was reached."""

    code = "TOO_MANY_STREAMS"


class UnavailableError(Error):
    """The native module cannot be loaded on Linux."""

    code = "UNAVAILABLE"
