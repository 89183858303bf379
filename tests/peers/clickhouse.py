"""ClickHouse's engine, as embedded in chDB, behind an imitation of its HTTP interface.

Usage: clickhouse.py HOST:PORT DIRECTORY

The body of a POST is a statement, or else the data for the INSERT in the parameter `query`.
"""

import gzip
import sys
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import chdb

address, directory = sys.argv[1:]
engine = chdb.connect(directory)
# A connection runs one statement at a time.
engine_lock = threading.Lock()


def execute(parameters: dict[str, str], body: bytes) -> bytes:
    query = parameters.pop("query", None)
    if parameters:
        raise ValueError(f"settings are not imitated: {parameters}")
    if query is None:
        return engine.query(body.decode(), "TabSeparated").bytes()

    statement, data_format = query.split(" FORMAT ")
    with engine.send_insert(statement, data_format) as insert:
        insert.append(body)
        insert.finish()
    return b""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        parameters = dict(parse_qsl(urlsplit(self.path).query))

        try:
            with engine_lock:
                status, answer = HTTPStatus.OK, execute(parameters, body)
        except Exception as error:
            status, answer = HTTPStatus.INTERNAL_SERVER_ERROR, str(error).encode()

        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


host, port = address.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
