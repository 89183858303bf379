"""What newcomers are told to do, and the example."""

import contextlib
import os
import pathlib
import re
import shlex
import signal
import socket
import subprocess
import sys

import pytest
from conftest import BINARY, PATIENCE_SECONDS, Programs, Receiver, wait_until
from test_servers import Connection, listens

PACKAGE = pathlib.Path(__file__).parent.parent
DOCS = PACKAGE.parent.parent / "docs"
EXAMPLES = PACKAGE.parent.parent / "examples" / "python"


def blocks(language: str) -> list[str]:
    text = (PACKAGE / "README.md").read_text()
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def test_the_readme_leads_to_lines_that_arrive(receiver, tmp_path):
    """In a fresh environment with nothing but the wheel, which needs nothing else."""
    wheel = os.environ["WHEEL"]
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    python = tmp_path / "venv" / "bin" / "python"
    subprocess.run([python, "-m", "pip", "install", "--quiet", "--no-index", wheel], check=True)
    hello = next(block for block in blocks("python") if "hello from" in block)
    program = tmp_path / "hello.py"
    program.write_text(hello.replace("127.0.0.1:9092", receiver.address))
    subprocess.run([python, program], check=True, timeout=PATIENCE_SECONDS)
    assert receiver.messages("hello") == ["hello from Python", "with attributes", "by the module logging"]
    assert "logdrive cat" in "".join(blocks("console")) and pathlib.Path(BINARY).exists()


@pytest.mark.parametrize("number", range(len(blocks("python"))))
def test_every_program_of_the_readme_runs(programs, receiver, number):
    pytest.importorskip("structlog")
    pytest.importorskip("loguru")
    programs.run(blocks("python")[number].replace("127.0.0.1:9092", receiver.address))
    assert receiver.verified()["records"] > 0


FORKING = """
import logdrive, logging, multiprocessing, sys
logdrive.follow(sys.argv[1])
logging.basicConfig(handlers=[logging.FileHandler(f"{__file__}.log")])
logging.error("imported")

if __name__ == "__main__":
    worker = multiprocessing.get_context(sys.argv[2]).Process(target=logging.error, args=["working"])
    worker.start()
    worker.join()
"""


@pytest.mark.parametrize("method", ["fork", "forkserver"])
def test_the_filter_of_the_guide_lets_a_strict_program_fork(programs: Programs, receiver: Receiver, method: str) -> None:
    command = next(block for block in blocks("sh") if "-W error" in block)
    flags = shlex.split(command)[1:-1]
    programs.run(FORKING, receiver.url(), method, flags=flags)
    assert "working" in receiver.messages()


def with_handler(receiver: Receiver) -> str:
    return f"""
import logging, sys, threading, logdrive
logging.basicConfig(level="INFO", stream=sys.stdout)
handler = logdrive.Handler("{receiver.url(name="shop", level="info")}")
logging.getLogger().addHandler(handler)
sys.excepthook = lambda *error: logging.critical("uncaught exception", exc_info=error)
threading.excepthook = lambda error: sys.excepthook(*error[:3])
logging.getLogger("orders").info("order %d accepted", 4711)
"""


def test_the_configuration_leaves_existing_loggers_enabled(programs: Programs, receiver: Receiver) -> None:
    example = next(block for block in blocks("python") if "dictConfig" in block).replace("127.0.0.1:9092", receiver.address)
    source = f"import logging\nearlier = logging.getLogger('django.request')\n{example}earlier.error('failed')"
    assert programs.run(source) == "started\nfailed\n"


def test_a_handler_with_hooks_sends_uncaught_exceptions_and_no_debug_records(programs: Programs, receiver: Receiver) -> None:
    failing = """
import threading
logging.getLogger().setLevel("DEBUG")
logging.debug("scraped an item")
thread = threading.Thread(target=lambda: 1 / 0)
thread.start()
thread.join()
raise KeyError("sku")
"""
    job = programs.start(with_handler(receiver) + failing)
    assert "KeyError: 'sku'" in job.communicate(timeout=PATIENCE_SECONDS)[0]
    assert job.returncode == 1

    sent = sorted((it["severity"], it["attributes"].get("exception.type")) for it in receiver.records())
    assert sent == [("FATAL", "builtins.KeyError"), ("FATAL", "builtins.ZeroDivisionError"), ("INFO", None)]


@pytest.mark.parametrize(
    "command", ["gunicorn --access-logfile - --bind unix:http.sock shop:wsgi", "uvicorn --lifespan off --uds http.sock shop:asgi"]
)
def test_a_handler_on_the_loggers_of_a_server_sends_its_tracebacks_and_requests(programs: Programs, receiver: Receiver, command: str) -> None:
    names = {"gunicorn": ["gunicorn.error", "gunicorn.access"], "uvicorn": ["uvicorn", "uvicorn.access"]}[command.split()[0]]
    application = f"""
for name in {names}:
    logging.getLogger(name).addHandler(handler)

def wsgi(environ, start_response):
    raise KeyError("sku")

async def asgi(scope, receive, send):
    raise KeyError("sku")
"""
    programs.write(with_handler(receiver) + application, "shop.py")
    path = programs.folder / "http.sock"
    with subprocess.Popen([sys.executable, "-m", *command.split()], cwd=programs.folder) as server:
        try:
            wait_until(lambda: listens(path), "the server listens")
            with contextlib.closing(Connection(path)) as connection:
                connection.request("GET", "/cart")
                assert connection.getresponse().status == 500
            wait_until(lambda: '"GET /cart' in "".join(receiver.messages()), "the request is logged")
        finally:
            server.terminate()

    errors = [it["attributes"]["exception.type"] for it in receiver.records() if it["severity"] == "ERROR"]
    assert errors == ["builtins.KeyError"]


def test_the_program_of_getting_started_sends_what_the_page_shows(programs: Programs, receiver: Receiver) -> None:
    page = (DOCS / "getting-started.md").read_text()
    [program] = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    shown = re.findall(r"--format text\n(.*?)```", page, re.DOTALL)[0]
    programs.run(program, receiver.url("shop-logs", name="shop"))
    assert receiver.messages("shop-logs") == shown.splitlines()


def test_the_example_program_prints_what_the_manual_shows(programs):
    page = (DOCS / "sdk.md").read_text()
    program = (EXAMPLES / "minimal.py").read_text()
    url, shown = re.search(r"```console\n\$ ./shop '(.*?)'\n(.*?)```", page, re.DOTALL).groups()
    time = re.compile(r"^\S+Z ", re.MULTILINE)
    assert time.sub("", programs.run(program, url)) == time.sub("", shown)


def test_the_program_of_the_main_readme_prints_and_sends_what_it_shows(programs, receiver, monkeypatch):
    page = (PACKAGE.parent.parent / "README.md").read_text()
    program = re.search(r"```python\n(.*?)```", page, re.DOTALL)[1].replace("127.0.0.1:9092", receiver.address)
    transcript = r"\$ python shop.py\n(.*?)\$ logdrive cat received (.*?)\n(.*?)```"
    console, flags, stored = re.search(transcript, page, re.DOTALL).groups()
    monkeypatch.setenv("LOGDRIVE_CLOSE_DEADLINE", "50s")

    shop = programs.start(program, stderr=subprocess.STDOUT)
    assert shop.communicate(timeout=PATIENCE_SECONDS)[0] == console
    assert shop.returncode == 0

    cat = [BINARY, "cat", receiver.folder, *flags.split()]
    arrived = subprocess.check_output(cat, text=True, timeout=PATIENCE_SECONDS)
    assert arrived.split(" ", 1)[1] == stored.split(" ", 1)[1].replace("web-1", socket.gethostname())


def test_the_example_logs_its_requests(receiver, tmp_path):
    path = tmp_path / "http.sock"
    command = [sys.executable, "-m", "gunicorn", "--workers", "2", "--preload", "--chdir", str(EXAMPLES)]
    command += ["--bind", f"unix:{path}", "httpd:app"]
    environment = {**os.environ, "LOGDRIVE_URL": receiver.url("httpd")}
    server = subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: listens(path) or server.poll() is not None, "the server listens")
        for number in range(20):
            connection = Connection(path)
            connection.request("GET", f"/hello?name=client{number}" if number else "/fail")
            assert connection.getresponse().status == (200 if number else 500)
            connection.close()
        server.send_signal(signal.SIGTERM)
        assert server.wait(PATIENCE_SECONDS) == 0
    finally:
        server.kill()
        server.wait()
    requests = receiver.records("httpd-access")
    assert sorted(r["attributes"]["status"] for r in requests) == ["200"] * 19 + ["500"]
    messages = receiver.records("httpd")
    assert {f"greeting client{number}" for number in range(1, 20)} <= {r["value"] for r in messages}
    [failed] = [r for r in messages if r["severity"] == "ERROR"]
    assert "failed on purpose" in failed["value"] + failed["attributes"].get("exception.stacktrace", "")
    receiver.verified()
