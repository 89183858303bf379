"""Prefork servers, with no hook in the application: a client that the module opens serves every
worker.
"""

import http.client
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading

import pytest
from conftest import PATIENCE_SECONDS, wait_until

APPLICATION = """
import logdrive, os
client = logdrive.Client(os.environ["TEST_URL"])
if os.environ.get("TEST_LOGS_WHEN_LOADED"):
    client.info("loaded")

def application(environ, start_response):
    accepted = client.info(environ["PATH_INFO"], process=os.getpid())
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"{accepted} {os.getpid()}".encode()]
"""
REQUESTS_EACH = 25
THREADS = 4
FOLLOWER = "import logdrive, sys\nclient = logdrive.Client(sys.argv[1])\nclient.info('after')\nassert client.flush(60)"


class Connection(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path: pathlib.Path) -> None:
        super().__init__("localhost", timeout=PATIENCE_SECONDS)
        self.path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(PATIENCE_SECONDS)
        self.sock.connect(str(self.path))


def listens(path: pathlib.Path) -> bool:
    """The socket's name is there a moment before anybody listens."""
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


def ask(path: pathlib.Path, what: str) -> tuple[str, int]:
    connection = Connection(path)
    connection.request("GET", what)
    accepted, process = connection.getresponse().read().decode().split()
    connection.close()
    return accepted, int(process)


def gunicorn(*options: str) -> list[str]:
    return [sys.executable, "-m", "gunicorn", "--workers", "2", "--bind", "unix:http.sock", *options, "app:application"]


def uwsgi(*options: str) -> list[str]:
    program = pathlib.Path(sys.executable).with_name("pyuwsgi")
    return [
        str(program), "--master", "--processes", "2", "--http-socket", "http.sock", "--wsgi-file", "app.py",
        "--die-on-term", "--need-app", *options,
    ]


SERVERS = {
    "gunicorn": gunicorn(),
    "gunicorn-preload": gunicorn("--preload"),
    "gunicorn-threads": gunicorn("--preload", "--threads", "4"),
    "uwsgi": uwsgi(),
    # A respawned worker ignores a SIGTERM that arrives while it loads the application.
    "uwsgi-lazy": uwsgi("--lazy-apps", "--worker-reload-mercy", "10"),
    "uwsgi-threads": uwsgi("--enable-threads", "--threads", "4"),
}


ASYNCHRONOUS = """
import logging
log = logging.getLogger("app")

async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        for phase in ("startup", "shutdown"):
            await receive()
            log.warning(phase)
            await send({"type": f"lifespan.{phase}.complete"})
    else:
        log.error("order %s failed", scope["path"])
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"True 0"})
"""
BY_COMMAND = "import sys, uvicorn\nuvicorn.main(['--uds', 'http.sock', '--log-config', 'log.json', 'app:app'])"
# As FastAPI's documentation has it: logging is set up, then uvicorn sets up its own.
BY_PROGRAM = """
import logging, logdrive, os
logging.basicConfig(handlers=[logdrive.Handler(os.environ["TEST_URL"])], format="%(message)s")
import uvicorn
uvicorn.run("app:app", uds="http.sock")
"""

BY_GUNICORN = """
import sys
from gunicorn.app.wsgiapp import run
sys.argv += ["--bind", "unix:http.sock", "--worker-class", "uvicorn.workers.UvicornWorker", "gunicorn_app:app"]
run()
"""
# A worker imports the application while uvicorn's own signal handlers are installed.
WORKERS = """
import uvicorn
if __name__ == "__main__":
    uvicorn.run("gunicorn_app:app", uds="http.sock", workers=2, timeout_worker_healthcheck=60)
"""
# The worker then puts the signals back behind our client, and dies by the last one.
PRELOADED = BY_GUNICORN.replace("import sys", "import sys\nsys.argv.append('--preload')")
GUNICORN_APP = """
import logging, logdrive, os
logging.basicConfig(handlers=[logdrive.Handler(os.environ["TEST_URL"])], format="%(message)s")
from app import app
"""


@pytest.mark.parametrize(
    "program",
    [BY_COMMAND, BY_PROGRAM, BY_GUNICORN, PRELOADED, WORKERS],
    ids=["log-config", "program", "gunicorn", "gunicorn-preload", "workers"],
)
def test_uvicorn_logs_to_its_last_line(tmp_path, receiver, program):
    """It ends by the signal that it was sent, and sooner than a batch would be sent."""
    url = receiver.url().replace("linger=1ms", "linger=10s")
    handlers = {"drive": {"class": "logdrive.Handler", "target": url}}
    loggers = {name: {"handlers": ["drive"], "level": "INFO"} for name in ("uvicorn", "app")}
    configuration = {"version": 1, "disable_existing_loggers": False, "handlers": handlers, "loggers": loggers}
    (tmp_path / "log.json").write_text(json.dumps(configuration))
    (tmp_path / "app.py").write_text(ASYNCHRONOUS)
    (tmp_path / "main.py").write_text(program)
    (tmp_path / "gunicorn_app.py").write_text(GUNICORN_APP)
    environment = {**os.environ, "TEST_URL": url, "PYTHONPATH": str(tmp_path)}
    command = [sys.executable, "main.py"]
    server = subprocess.Popen(command, cwd=tmp_path, env=environment, stderr=subprocess.DEVNULL)
    try:
        path = tmp_path / "http.sock"
        wait_until(lambda: listens(path) or server.poll() is not None, "the server listens")
        ask(path, "/7")
        server.terminate()
        assert server.wait(PATIENCE_SECONDS) == (0 if "gunicorn" in program else -signal.SIGTERM)
    finally:
        server.kill()
        server.wait()
    expected = ["startup", "order /7 failed", "shutdown"]
    messages = receiver.messages()
    found = [message for message in messages if message in expected]
    assert set(found) == set(expected) if program is WORKERS else found == expected
    assert program is not BY_COMMAND or messages[-1].startswith("Finished server process")


@pytest.mark.parametrize("logs_when_loaded", ["", "1"], ids=["quiet", "logs-when-loaded"])
@pytest.mark.parametrize("server", SERVERS)
def test_every_accepted_record_of_every_worker_arrives(tmp_path, receiver, programs, server, logs_when_loaded):
    (tmp_path / "app.py").write_text(APPLICATION)
    environment = {**os.environ, "TEST_URL": receiver.url(), "TEST_LOGS_WHEN_LOADED": logs_when_loaded}
    command = SERVERS[server]
    log = (tmp_path / "server.log").open("w+")
    running = subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=log, stderr=log)
    try:
        path = tmp_path / "http.sock"
        wait_until(lambda: listens(path) or running.poll() is not None, "the server listens")
        assert running.poll() is None, (tmp_path / "server.log").read_text()
        accepted: list[str] = []
        workers: set[int] = set()

        def client(thread: int) -> None:
            for number in range(REQUESTS_EACH):
                what = f"/{thread}/{number}"
                verdict, process = ask(path, what)
                workers.add(process)
                if verdict == "True":
                    accepted.append(what)

        threads = [threading.Thread(target=client, args=(number,)) for number in range(THREADS)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(accepted) == THREADS * REQUESTS_EACH
        # One worker dies like a crash; what it had accepted is sent by its heir, or by the
        # next process.
        os.kill(next(iter(workers)), signal.SIGKILL)
        # A connection that the dead worker had taken is reset.
        after = f"/after/{server}"
        while True:
            try:
                verdict, _ = ask(path, after)
                break
            except (ConnectionError, http.client.HTTPException):
                continue
        running.terminate()
        running.wait(PATIENCE_SECONDS)
    finally:
        running.kill()
        running.wait()
        log.close()
    programs.run(FOLLOWER, receiver.url())
    expected = [*accepted, after] if verdict == "True" else accepted

    def arrived() -> list[str]:
        return [message for message in receiver.drained() if message.startswith("/")]

    wait_until(lambda: set(arrived()) >= set(expected), "every accepted record arrived")
    assert sorted(arrived()) == sorted(expected)
    receiver.verified()
