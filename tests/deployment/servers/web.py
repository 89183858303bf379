"""A WSGI application whose route /fail raises an exception."""

from collections.abc import Callable


def application(environment: dict[str, str], start_response: Callable[[str, list[str]], object]) -> list[bytes]:
    if environment["PATH_INFO"] == "/fail":
        raise KeyError("no such tenant")

    start_response("200 OK", [])
    return []
