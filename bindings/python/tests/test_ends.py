"""What a program without options delivers at its end, and what its signals do."""

import os
import pty
import signal
import subprocess
import termios

import pytest
from conftest import PATIENCE_SECONDS


@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
def test_a_stop_signal_delivers_also_after_a_handler_has_come_and_gone(programs, receiver, name):
    source = f"""
        import os, signal, sys, logdrive
        log = logdrive.Client(sys.argv[1])
        log.info("first")
        signal.signal(signal.{name}, signal.SIG_IGN)
        signal.signal(signal.{name}, signal.SIG_DFL)
        signal.signal(signal.{name}, signal.getsignal(signal.{name}))
        log.info("last")
        os.kill(os.getpid(), signal.{name})
    """
    assert programs.start(source, f"receivers://{receiver.address}/app-logs?linger=10s").wait() == -getattr(signal, name)
    assert receiver.messages() == ["first", "last"]


def test_curses_restores_the_terminal_at_sigterm(programs, receiver):
    source = """
        import curses, os, signal, sys, logdrive
        logdrive.Client(sys.argv[1]).info("first")
        os.environ["TERM"] = "xterm"
        curses.initscr()
        curses.noecho()
        curses.cbreak()
        os.kill(os.getpid(), signal.SIGTERM)
    """
    controller, terminal = pty.openpty()
    with os.fdopen(controller, "rb"), os.fdopen(terminal, "rb"):
        before = termios.tcgetattr(terminal)
        assert programs.start(source, receiver.url(), stdin=terminal, stdout=terminal).wait() != 0
        assert termios.tcgetattr(terminal) == before


def test_none_of_our_threads_takes_a_signal(programs, receiver):
    source = """
        import logging, os, pathlib, signal, sys, logdrive
        follower = logdrive.follow(sys.argv[1])
        logging.basicConfig(stream=sys.stdout)
        logging.warning("first")
        follower.flush()

        ours = [it for it in pathlib.Path("/proc/self/task").iterdir() if int(it.name) != os.getpid()]
        names = [(thread / "comm").read_text() for thread in ours]
        assert any(not name.startswith("logdrive") for name in names), "the polling thread must run"
        for thread, name in zip(ours, names):
            mask = int((thread / "status").read_text().partition("SigBlk:")[2].split()[0], 16)
            for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT, signal.SIGALRM, signal.SIGCHLD):
                assert mask >> (number - 1) & 1, (name, number)
        assert not signal.pthread_sigmask(signal.SIG_BLOCK, [])
    """
    programs.run(source, receiver.url())


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_parent_that_has_not_logged_answers_for_its_workers(programs, down, method):
    source = """
        import logging, multiprocessing, sys, logdrive
        logging.basicConfig(stream=sys.stdout)
        if __name__ == "__main__":
            follower = logdrive.follow(sys.argv[1], warnings=False)
            worker = multiprocessing.get_context(sys.argv[2]).Process(target=logging.warning, args=["task"])
            worker.start()
            worker.join()
            assert not follower.flush(0.1) and not follower.stop(0.1)
    """
    programs.run(source, down, method)


def test_a_watchdog_ends_the_process_while_a_handler_is_locked(programs, down):
    source = """
        import logging, os, threading
        logging.basicConfig(level="INFO", filename=os.devnull)
        logging.captureWarnings(True)
        logging.info("first")
        logging.root.handlers[0].acquire()
        threading.Thread(target=os._exit, args=[9]).start()
        threading.Event().wait()
    """
    variables = {**os.environ, "PYTHON_LOGDRIVE_URL": down, "LOGDRIVE_CLOSE_DEADLINE": "100ms"}
    with programs.start(source, env=variables, stderr=subprocess.PIPE) as program:
        try:
            assert program.wait(PATIENCE_SECONDS) == 9
        finally:
            program.kill()
        assert "1 record" in program.stderr.read()
