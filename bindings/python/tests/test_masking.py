"""What an application masks in its framework reaches no output."""

import http.server
import subprocess
import sys
import threading

import loguru
import masking_scenario
import pytest
from conftest import PATIENCE_SECONDS
from masking_scenario import MASK, WAYS

import logdrive

CARD = "4111222233334444"
OPTIONS = "level=info&recorder=debug&template=text&site.rate_max=8/s&codec=none&close.deadline=50s"


@pytest.fixture
def server():
    """An HTTP server that keeps the bodies of its requests, by path."""

    class Keeping(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            self.server.bodies[self.path] = self.server.bodies.get(self.path, b"") + body
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Keeping) as server:
        server.bodies = {}
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("way", WAYS)
def test_a_masked_value_reaches_no_output(way, tmp_path, receiver, server):
    address = f"127.0.0.1:{server.server_port}"
    destinations = {
        "json": f"file://{tmp_path}/json.log&destination.json.format=json",
        "out": "stdout://",
        "central": f"receivers://{receiver.address}/mixed",
        "otlp": f"otlp://{address}/shop",
        "http": f"http://{address}/lines",
    }
    additional = "".join(f"&destination.{name}={url}" for name, url in destinations.items())
    # An adapter sends different parts of a record if all, none or some destinations write lines.
    urls = [
        f"file://{tmp_path}/alone.log?{OPTIONS}",
        f"receivers://{receiver.address}/alone?{OPTIONS}",
        f"file://{tmp_path}/mixed.log?{OPTIONS}{additional}",
    ]
    command = [sys.executable, masking_scenario.__file__, way, CARD, *urls]
    ended = subprocess.run(command, capture_output=True, timeout=2 * PATIENCE_SECONDS)
    assert ended.returncode == 0, ended.stderr.decode()
    outputs = {name: (tmp_path / name).read_bytes() for name in ("alone.log", "mixed.log", "json.log")}
    outputs.update({path: server.bodies[path] for path in ("/v1/logs", "/lines")})
    outputs.update({topic: "".join(receiver.lines(topic)).encode() for topic in ("alone", "mixed")})
    outputs["receiver"] = b"".join(path.read_bytes() for path in receiver.folder.rglob("*") if path.is_file())
    outputs["console"] = ended.stdout + ended.stderr
    assert [name for name, output in outputs.items() if CARD.encode() in output] == []
    assert [name for name, output in outputs.items() if f"card {MASK}".encode() not in output] == []


@pytest.mark.parametrize(
    ("format", "extras", "attributes"),
    [
        ("{level} {message}", None, {"user": "ada", "password": "[REDACTED]"}),
        ("{extra[user]} {message}", None, {"user": "ada", "password": "[REDACTED]"}),
        ("{extra[user]!r:.<9} {extra[password]:.2} {message}", None, {"user": "ada", "password": "[REDACTED]"}),
        ("{extra[user]:.1} {message}", None, {"password": "[REDACTED]"}),
        ("{extra[user][0]} {message}", None, {"password": "[REDACTED]"}),
        ("{extra[user]} {message}", True, {"user": "ada", "password": "[REDACTED]"}),
    ],
)
def test_a_handler_omits_the_bound_values_of_loguru_only_if_the_format_may_mask_them(format, extras, attributes):
    handler = logdrive.Handler("memory://?redact=password", extras=extras)
    loguru.logger.remove()
    sink = loguru.logger.add(handler, format=format)
    loguru.logger.info("login with {password}", password="sesame", user="ada")
    [record] = handler.target.take_records()
    loguru.logger.remove(sink)
    assert record.text.endswith("login with [REDACTED]") and record.attributes == {"logger": __name__, **attributes}


@pytest.mark.parametrize("format", [lambda _: "{message}", "{extra[masked]}"])
def test_a_handler_warns_once_if_it_omits_all_bound_values(format):
    issued = []
    client = logdrive.Client("memory://", on_warning=issued.append)
    loguru.logger.remove()
    loguru.logger.add(logdrive.Handler(client), format=format)
    for _ in range(2):
        loguru.logger.info("paid", masked="paid", card=CARD)
    loguru.logger.remove()
    assert [record.attributes for record in client.take_records()] == [{"logger": __name__}] * 2
    assert ["extras=True" in str(warning) for warning in issued] == [True]


def test_a_loguru_format_masks_without_the_native_module(programs):
    source = """
        import sys
        sys.modules["logdrive._native"] = None
        from loguru import logger
        from logdrive.loguru import Sink
        logger.remove()
        logger.add(Sink("stdout://"), format=lambda _: "card ****")
        logger.bind(card=sys.argv[1]).info("paid")
    """
    _, stderr = programs.start(source, CARD, stderr=-1).communicate(timeout=PATIENCE_SECONDS)
    assert "card ****" in stderr and CARD not in stderr


def test_a_redirected_console_gets_what_the_filters_of_its_handler_pass(programs):
    source = """
        import io, logging, logdrive
        console = io.StringIO()
        handler = logdrive.basicConfig("memory://", format="%(message)s", stream=console)
        seen = []
        handler.addFilter(lambda record: seen.append(record.msg) or record.msg != "secret")
        logging.error("secret")
        logging.error("public")
        print(seen, repr(console.getvalue()))
    """
    assert programs.run(source) == "['secret', 'public'] 'public\\n'\n"
