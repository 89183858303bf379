"""Daemon threads and finalizers that log while the interpreter shuts down."""

import pytest

# `stall` never returns, so the thread is inside the call when finalization starts. A finalizer then
# releases the GIL until the thread has tried to take it, which is when CPython ends the thread.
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


def test_a_thread_that_has_logged_still_exits_outside_native_calls(programs):
    """Libraries join such threads in their destructors."""
    source = """
        import ctypes, logdrive, threading, os, sys
        client = logdrive.Client("memory://")
        libc = ctypes.CDLL(None)
        has_logged = threading.Event()

        @ctypes.CFUNCTYPE(None, ctypes.c_void_p)
        def work(_):
            client.info("x")
            has_logged.set()
            libc.pthread_exit(None)

        thread = ctypes.c_ulong()
        assert libc.pthread_create(ctypes.byref(thread), None, work, None) == 0
        has_logged.wait()
        assert libc.pthread_join(thread, None) == 0
    """
    programs.run(source)
