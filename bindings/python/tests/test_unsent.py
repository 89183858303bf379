"""The warnings for records that do not reach a server's `logdrive.Handler`."""

import subprocess
import sys

import pytest
from conftest import PATIENCE_SECONDS

START = """
import configparser, logging, logging.config, logging.handlers, os, queue, sys, logdrive
root = logging.root
logging.basicConfig(level="INFO", stream=sys.stdout)

def add(url=sys.argv[1], **options):
    root.addHandler(logdrive.Handler(url, **options))
    return root.handlers[-1]

def configure(*names):
    handlers = {"console": {"class": "logging.StreamHandler", "stream": sys.stdout}, "server": {"class": "logdrive.Handler", "target": sys.argv[1]}}
    logging.config.dictConfig({"version": 1, "handlers": handlers, "root": {"handlers": names}})

def configure_by_file(*names):
    sections = {
        "loggers": {"keys": "root"},
        "formatters": {"keys": ""},
        "handlers": {"keys": "console, server"},
        "logger_root": {"handlers": ", ".join(names)},
        "handler_console": {"class": "StreamHandler", "args": "(sys.stdout,)"},
        "handler_server": {"class": "logdrive.Handler", "args": "(sys.argv[1],)"},
    }
    parser = configparser.ConfigParser()
    parser.read_dict(sections)
    logging.config.fileConfig(parser)

def console():
    return logging.StreamHandler(sys.stdout)

class Slotted:
    __slots__ = ()
    level = 0
    handle = id

def apart(handler):
    logger = logging.getLogger("access")
    logger.propagate = False
    logger.addHandler(handler)
    return logger
"""
DISPLACED = "logdrive: the records of `root` are not sent, because a later set-up has removed logdrive.Handler"
BYPASSED = "logdrive: the records of `access` are not sent, because they do not propagate to logdrive.Handler"
ADVICE = "; use logdrive.follow(url) in place of the handler\n"
LOSING = {
    "add(); logging.basicConfig(force=True, stream=sys.stdout)": DISPLACED,
    "add(); configure('console')": DISPLACED,
    "configure('console', 'server'); root.handlers = []; root.addHandler(console())": DISPLACED,
    "configure_by_file('console', 'server'); root.handlers = []; root.addHandler(console())": DISPLACED,
    "add(); root.handlers.clear(); root.addHandler(console())": DISPLACED,
    "add(); apart(console()).info('GET /')": BYPASSED,
    "root.addHandler(Slotted()); add(); configure('console')": DISPLACED,
}
CORRECT = [
    "ours = add(); root.info('first'); root.removeHandler(ours); ours.close(); root.handlers = [console()]",
    "ours = add(); root.info('first'); root.removeHandler(ours)",
    "add(); configure('console', 'server')",
    "add(); configure('console', 'server'); root.handlers.pop().close()",
    "configure('console')",
    "configure('console'); root.handlers = [console()]",
    "configure_by_file('console'); root.handlers = [console()]",
    "configure('console', 'server'); root.removeHandler(root.handlers[-1])",
    "root.removeHandler(add())",
    "ours = add(); root.info('first'); root.handlers = [console(), logging.handlers.MemoryHandler(1, target=ours)]",
    "add(); apart(logging.FileHandler(os.devnull)).info('audited')",
    "import io; add(); apart(logging.StreamHandler(io.StringIO())).info('reported')",
    "add(); apart(console()).debug('disabled')",
    "ours = add(); apart(console()); apart(ours).info('GET /')",
    "add(level='ERROR'); apart(console()).info('GET /')",
    "add(warnings=False); apart(console()).info('GET /'); configure('console')",
    "add(on_warning=id); apart(console()).info('GET /'); configure('console')",
    "import warnings; warnings.simplefilter('ignore', logdrive.DeliveryWarning); add(); configure('console')",
    "add(sys.stdout); apart(console()).info('GET /'); configure('console')",
    "add(); logdrive.follow(sys.argv[1]); configure('console')",
]


@pytest.mark.parametrize("set_up", LOSING)
def test_the_exit_warns_once(programs, receiver, set_up):
    command = [sys.executable, "-W", "error", programs.write(f"{START}{set_up}\nroot.info('order')"), receiver.url()]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert (ended.returncode, ended.stderr) == (0, LOSING[set_up] + ADVICE)


def test_a_running_program_warns_once(programs, receiver):
    source = f"{START}add(); configure('console')\nsys.stdin.read()"
    with programs.start(source, receiver.url(), stdin=subprocess.PIPE, stderr=subprocess.PIPE) as job:
        assert job.stderr.readline() == DISPLACED + ADVICE
        assert job.communicate(timeout=PATIENCE_SECONDS) == ("", "")


@pytest.mark.parametrize("set_up", CORRECT)
def test_a_correct_program_gets_no_warning(programs, receiver, set_up):
    programs.run(f"{START}{set_up}\nroot.info('order')", receiver.url())


def test_a_check_lists_the_loggers_once(programs, receiver):
    source = f"""{START}
import threading, types
lists, listed = [], logdrive._levels._temporary.loggers
logdrive._handler._unsent._temporary = types.SimpleNamespace(loggers=lambda: lists.append(threading.current_thread()) or listed())
client = logdrive.Client(sys.argv[1])
for logger in (root, *map(logging.getLogger, "abc")):
    logger.addHandler(logdrive.Handler(client))
    logger.info("order")
logdrive._handler._unsent.check_at_exit()
print(lists.count(threading.main_thread()))
"""
    assert programs.run(source, receiver.url()).splitlines()[-1] == "1"


def test_a_file_with_the_descriptor_of_standard_error_gets_no_warning(programs, receiver, tmp_path):
    source = f"{START}os.close(2)\ndata = open(sys.argv[2], 'w')\nassert data.fileno() == 2\nadd(); apart(console()).info('GET /')"
    programs.run(source, receiver.url(), str(tmp_path / "data"))
    assert (tmp_path / "data").read_text() == ""
