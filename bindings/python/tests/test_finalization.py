"""Daemon threads and finalizers that log while the interpreter shuts down."""

import json

import pytest

# `stall` never returns, so the thread is inside the call when finalization starts. A finalizer then
# releases the GIL until the thread has tried to take it, which is when CPython stops the thread.
STALLED = """
import logdrive, logging, os, sys, threading, time, warnings, weakref
url = sys.argv[1]
client = logdrive.Client(url)
handler = logdrive.Handler(client)
# `logging.shutdown` would wait for the stalled thread, as it does with any handler.
handler.acquire = handler.release = lambda: None
log = logging.Logger("app")
log.addHandler(logdrive.Handler(url))
has_stalled = threading.Event()
asked, ask = os.pipe()

def stall(*_, **__):
    has_stalled.set()
    os.read(asked, 1)
    raise AssertionError("the thread ran during finalization")

class Stalling(Exception):
    __str__ = __del__ = __index__ = __fspath__ = stall

class Finalizer:
    def __del__(self, write=os.write, ask=ask, sleep=time.sleep):
        write(ask, b"x")
        sleep(0.2)
        write(1, b"finalized")

def work():
{work}

sys.modules["finalizer"] = Finalizer()
threading.Thread(target=work, daemon=True).start()
has_stalled.wait()
"""

CALLS = {
    "message": "client.info(Stalling())",
    "argument": "client.info('%s', Stalling())",
    "attribute": "client.info('x', value=Stalling())",
    "level": "client.log(Stalling(), 'x')",
    "traceback": "client.error('x', exc_info=Stalling())",
    "bind": "client.bind(value=Stalling())",
    "option": "logdrive.Client(url, spool_dir=Stalling())",
    "callback": "logdrive.Client(url, on_warning=stall).info('%d', 'x')",
    "warning": "warnings.showwarning = stall; client.info('%d', 'x')",
    "weakref": "reference = weakref.ref(kept.pop(), stall)",
    "handler": "log.error(Stalling())",
    "accelerated": "logdrive.accelerate(); log.error('%s', Stalling())",
    "extra": "log.error('x', extra={'value': Stalling()})",
    "exception": "log.error('x', exc_info=Stalling())",
    "filter": "log.handlers[0].addFilter(stall); log.error('x')",
    "formatter": "handler.lock = threading.Semaphore(2); handler.format = stall; handler.handle(logging.makeLogRecord({}))",
    "error": "log.handlers[0].handleError = stall; log.error('%d', 'x')",
    "structlog": "import structlog, logdrive.structlog as ours; "
    "structlog.wrap_logger(ours.LoggerFactory(client)(), [ours.to_attributes]).info('x', value=Stalling())",
    "loguru": "import loguru, logdrive.loguru as ours; loguru.logger.remove(); sink = ours.Sink(url); "
    "loguru.logger.add(sink, format='{message}'); import atexit; atexit.unregister(loguru.logger.remove); "
    "loguru.logger.bind(value=Stalling()).info('x')",
}


@pytest.mark.parametrize("call", CALLS)
def test_a_daemon_thread_in_python_code_below_a_native_call(programs, tmp_path, call):
    source = STALLED.format(work=f"    {CALLS[call]}\nkept = [client.stream('audit')]")
    assert programs.run(source, f"file://{tmp_path}/app.log") == "finalized"


LATE = """
import atexit, logging, sys
atexit.register(logging.error, "exit handler")
import logdrive
path, kind, ending = sys.argv[1:]
handler = logging.FileHandler(path) if kind == "twin" else logdrive.Handler(f"file://{path}")
logging.root.addHandler(handler)

class Late:
    def __del__(self):
        logging.error("finalizer")
        logging.error("formatted %d", 1)
        logging.error("failed", exc_info=ValueError("the cause"))
        if kind == "logdrive":
            print(handler.target is first)

late = Late()
first = getattr(handler, "target", None)
if ending != "unused":
    logging.error("working")
if ending == "shutdown":
    logging.shutdown()
"""


@pytest.mark.parametrize("ending", ["return", "unused", "shutdown"])
def test_late_lines_appear_as_with_a_file_handler(programs, tmp_path, ending):
    programs.run(LATE, str(tmp_path / "twin.log"), "twin", ending)
    is_first_client = programs.run(LATE, str(tmp_path / "ours.log"), "logdrive", ending)
    expected = (tmp_path / "twin.log").read_text().splitlines()
    assert expected[-5:] == ["exit handler", "finalizer", "formatted 1", "failed", "ValueError: the cause"]
    lines = (tmp_path / "ours.log").read_text().splitlines()
    assert all(text in line for text, line in zip(expected[:-1], lines, strict=True)), lines
    assert expected[-1] in lines[-1]
    assert is_first_client == f"{ending != 'shutdown'}\n"


def test_a_library_that_is_finalized_after_logdrive_can_log(programs, tmp_path):
    library = """
        import logging

        class Pool:
            def __del__(self, log=logging.getLogger("pool")):
                log.error("left open", exc_info=ValueError("the cause"))

        pool = Pool()
    """
    programs.write(library, "library.py")
    source = """
        import logging, library, logdrive, sys
        logging.basicConfig(handlers=[logdrive.Handler(sys.argv[1])], format="%(message)s")
        # A module that is still referenced is finalized in the reverse order of the imports.
        sys.kept = library
    """
    programs.run(source, f"file://{tmp_path}/app.log")
    assert "left open" in (tmp_path / "app.log").read_text()


def test_a_finalizer_can_make_any_direct_call(programs, tmp_path):
    source = """
        import decimal, logdrive, sys
        client = logdrive.Client(sys.argv[1], format="otel")

        class Late:
            def __del__(self):
                client.error("failed", exc_info=ValueError("the cause"), price=decimal.Decimal("1.5"))
                assert client.flush(60)

        late = Late()
    """
    programs.run(source, f"file://{tmp_path}/app.log")
    record = json.loads((tmp_path / "app.log").read_text())
    assert (record["exception"]["message"], record["price"]) == ("the cause", 1.5)
