"""`logdrive.follow` covers the workers of multiprocessing, whatever starts them."""

import select
import subprocess

import pytest
from conftest import PATIENCE_SECONDS
from test_follow import run

METHODS = pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
# Python warns of a fork beside logdrive's threads.
QUIET = {"PYTHONWARNINGS": "ignore::DeprecationWarning"}


@METHODS
@pytest.mark.parametrize("pool", ["ProcessPoolExecutor(2, context)", "context.Pool(2)"])
def test_a_call_under_the_main_guard_covers_a_pool(programs, receiver, method, pool):
    source = f"""
        import logging, os, sys, logdrive
        def work(number):
            logging.warning("order %d", number, extra={{"card": "4111", "arguments": open("/proc/self/cmdline").read()}})
            assert "receivers://" not in open("/proc/self/environ").read().replace("URL=" + os.environ["URL"], "")
        if __name__ == "__main__":
            logdrive.follow(os.environ["URL"], redact="card", on_warning=lambda warning: None)
            import multiprocessing
            from concurrent.futures import ProcessPoolExecutor
            context = multiprocessing.get_context(sys.argv[1])
            with {pool} as pool:
                list(pool.map(work, range(20)))
    """
    ended = run(programs, source, method, URL=receiver.url(), **QUIET)
    assert (ended.returncode, len(ended.stderr.splitlines())) == (0, 20), ended.stderr

    records = receiver.records()
    assert sorted(it["value"] for it in records) == sorted(f"order {it}" for it in range(20))
    assert {it["attributes"]["card"] for it in records} == {"[REDACTED]"}
    assert not any(receiver.address in it["attributes"]["arguments"] for it in records)


@METHODS
def test_it_covers_a_crash_and_a_grandchild_until_the_stop(programs, receiver, method):
    source = """
        import logging, multiprocessing, sys
        context = multiprocessing.get_context(sys.argv[1])
        def wait_for(process):
            process.start()
            process.join()
        def child():
            wait_for(context.Process(target=logging.warning, args=["grandchild"]))
            raise KeyError("sku")
        if __name__ == "__main__":
            older = context.Process(target=child)
            import logdrive
            follower = logdrive.follow(sys.argv[2])
            wait_for(older)
            follower.stop()
            wait_for(context.Process(target=logging.warning, args=["after the stop"]))
    """
    run(programs, source, method, receiver.url(name="shop"))
    assert sorted(receiver.messages()) == ["grandchild", "uncaught exception"]
    receiver.verified()


@METHODS
def test_a_call_replaces_the_variable_in_workers_too(programs, receiver, method):
    source = """
        import logging, multiprocessing, sys, logdrive
        if __name__ == "__main__":
            logdrive.follow(sys.argv[2], attributes="by:call")
            child = multiprocessing.get_context(sys.argv[1]).Process(target=logging.warning, args=["order"])
            child.start()
            child.join()
    """
    run(programs, source, method, receiver.url(), PYTHON_LOGDRIVE_URL=receiver.url())
    assert [it["attributes"].get("by") for it in receiver.records()] == ["call"]


def test_a_spawned_worker_keeps_its_own_call(programs, receiver):
    source = """
        import logging, multiprocessing, sys, logdrive
        logdrive.follow(sys.argv[1], attributes=f"module:{__name__}")
        if __name__ == "__main__":
            child = multiprocessing.get_context("spawn").Process(target=logging.warning, args=["order"])
            child.start()
            child.join()
    """
    run(programs, source, receiver.url())
    assert [it["attributes"]["module"] for it in receiver.records()] == ["__mp_main__"]


def test_a_spawned_worker_does_not_empty_the_file(programs, tmp_path):
    source = """
        import logging, multiprocessing, sys, logdrive
        if __name__ == "__main__":
            follower = logdrive.follow(sys.argv[1], mode="w")
            logging.warning("parent")
            follower.flush()
            child = multiprocessing.get_context("spawn").Process(target=logging.warning, args=["child"])
            child.start()
            child.join()
    """
    run(programs, source, tmp_path / "app.log")
    assert (tmp_path / "app.log").read_text().split() == ["parent", "child"]


@pytest.mark.parametrize("arguments", ["", "os.environ['LOGDRIVE_URL']"])
def test_the_first_call_of_a_spawned_worker_ignores_what_it_has_inherited(programs, receiver, arguments):
    source = f"""
        import logging, multiprocessing, os, sys, logdrive
        def work():
            logdrive.follow({arguments})
            logging.warning("order")
        if __name__ == "__main__":
            logdrive.follow(sys.argv[1])
            child = multiprocessing.get_context("spawn").Process(target=work)
            child.start()
            child.join()
    """
    ended = run(programs, source, receiver.url("parent"), LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), ended.stderr) == (["order"], "WARNING:root:order\n")


def test_a_spawned_worker_gets_no_copy_of_the_object_of_a_callback(programs, receiver):
    source = """
        import functools, logging, multiprocessing, sys, logdrive
        class Service:
            def __getstate__(self):
                print("pickled")
                return {}
            def __call__(self, warning):
                pass
        if __name__ == "__main__":
            for callback in (Service().__call__, Service(), functools.partial(print, Service()), [Service()].append):
                logdrive.follow(sys.argv[1], on_warning=callback)
                child = multiprocessing.get_context("spawn").Process(target=logging.warning, args=["order"])
                child.start()
                child.join()
    """
    assert (run(programs, source, receiver.url()).stdout, receiver.messages()) == ("", ["order"] * 4)


def test_a_spawned_worker_inherits_functions_paths_and_the_members_of_enumerations(programs, down, tmp_path):
    source = """
        import enum, logging, multiprocessing, pathlib, sys, logdrive
        class Secret(str, enum.Enum):
            CARD = "card"
        class Folder:
            def __fspath__(self):
                return sys.argv[2]
        def warned(warning):
            print(multiprocessing.current_process().name)
        def work():
            logging.warning("order", extra={"card": "4111"})
            print(sorted(logdrive._follow._observing.follower._options))
        if __name__ == "__main__":
            logdrive.follow(sys.argv[1], on_warning=warned, redact=Secret.CARD, spool_dir=Folder(), state_dir=pathlib.Path(sys.argv[2]))
            child = multiprocessing.get_context("spawn").Process(target=work, name="worker")
            child.start()
            child.join()
    """
    printed = run(programs, source, down, tmp_path / "spool").stdout.splitlines()
    assert {"worker", "['on_warning', 'redact', 'spool_dir', 'state_dir']"} <= set(printed)


def test_a_worker_that_cannot_import_logdrive_runs_and_says_so(programs, receiver):
    source = """
        import multiprocessing, sys
        if __name__ == "__main__":
            import logdrive
            logdrive.follow(sys.argv[1])
            sys.path[:] = [it for it in sys.path if "site-packages" not in it]
            child = multiprocessing.get_context("spawn").Process(target=print, args=["worked"])
            child.start()
            child.join()
    """
    ended = run(programs, source, receiver.url())
    assert (ended.stdout, ended.stderr) == ("worked\n", "logdrive: the records of a worker are not sent: No module named 'logdrive'\n")
    assert run(programs, source, receiver.url(warnings="false")).stderr == ""


@METHODS
def test_the_queue_of_a_manager_doubles_and_unmasks_nothing(programs, receiver, method):
    source = """
        import logging, logging.handlers, multiprocessing, sys, logdrive
        class Masking(logging.Formatter):
            def format(self, record):
                return record.getMessage() + " ****"
        def work(queue):
            queued = logging.handlers.QueueHandler(queue)
            logging.root.handlers = [logging.StreamHandler(), queued]
            logging.warning("order")
            logging.root.handlers = [queued]
            queued.setFormatter(Masking())
            logging.warning("paid", extra={"card": "4111"})
        if __name__ == "__main__":
            logdrive.follow(sys.argv[2])
            context = multiprocessing.get_context(sys.argv[1])
            with context.Manager() as manager:
                queue = manager.Queue()
                child = context.Process(target=work, args=[queue])
                child.start()
                child.join()
                for _ in range(2):
                    logging.StreamHandler().handle(queue.get())
    """
    run(programs, source, method, receiver.url(), **QUIET)
    assert sorted((it["value"], it["attributes"].get("card")) for it in receiver.records()) == [("order", None), ("paid ****", None)]


def test_a_spawned_worker_leaves_a_pickled_record_to_the_process_that_writes_it(programs, receiver):
    source = """
        import logging, logging.handlers, multiprocessing, pickle, socket, sys, logdrive
        def work(address):
            logging.root.addHandler(logging.handlers.SocketHandler(*address))
            for _ in range(2):
                logging.warning("card 4111")
        if __name__ == "__main__":
            logdrive.follow(sys.argv[1])
            console = logging.StreamHandler()
            console.format = lambda record: record.getMessage().replace("4111", "****")
            server = socket.create_server(("127.0.0.1", 0))
            child = multiprocessing.get_context("spawn").Process(target=work, args=[server.getsockname()])
            child.start()
            stream = server.accept()[0].makefile("rb")
            while length := stream.read(4):
                console.handle(logging.makeLogRecord(pickle.loads(stream.read(int.from_bytes(length, "big")))))
            child.join()
    """
    run(programs, source, receiver.url())
    assert receiver.messages() == ["card ****"] * 2


@METHODS
@pytest.mark.parametrize("has_parent_logged", [False, True])
def test_in_an_outage_a_worker_leaves_its_records_to_its_parent_or_prints_a_line(programs, down, method, has_parent_logged):
    source = f"""
        import logging, multiprocessing, os, sys, logdrive
        if __name__ == "__main__":
            logdrive.follow(sys.argv[2], name="shop")
            if {has_parent_logged}:
                logging.warning("parent")
            child = multiprocessing.get_context(sys.argv[1]).Process(target=logging.warning, args=["order"])
            child.start()
            child.join()
            os._exit(child.exitcode)
    """
    ended = run(programs, source, method, down, PYTHONWARNINGS="error::RuntimeWarning")
    assert (ended.returncode, "Traceback" in ended.stderr, "logdrive: " in ended.stderr) == (0, False, not has_parent_logged), ended.stderr


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
@pytest.mark.parametrize("ending", ["pass", "raise KeyError('sku')"])
def test_a_worker_does_not_wait_for_an_outage_and_its_silent_parent_delivers(programs, receiver, method, ending):
    source = f"""
        import logging, multiprocessing, sys, logdrive
        def work():
            logging.warning("order")
            {ending}
        if __name__ == "__main__":
            logdrive.follow(sys.argv[2])
            child = multiprocessing.get_context(sys.argv[1]).Process(target=work)
            child.start()
            child.join()
            print("joined", flush=True)
            sys.stdin.read()
    """
    receiver.kill()
    # A worker that waits for this deadline outlasts the test's patience.
    url = receiver.url(name="shop", **{"close.deadline": f"{2 * PATIENCE_SECONDS:.0f}s"})
    with programs.start(source, method, url, stdin=subprocess.PIPE) as parent:
        has_joined = select.select([parent.stdout], [], [], PATIENCE_SECONDS)[0]
        receiver.start()

    assert has_joined
    assert receiver.messages() == ["order"] + ["uncaught exception"] * (ending != "pass")


def test_a_record_after_a_worker_has_given_up_is_delivered(programs, receiver):
    source = """
        import logging, multiprocessing, sys, logdrive
        def work():
            logging.warning("order")
            multiprocessing.util.Finalize(None, logging.warning, ["late"], exitpriority=-200)
        if __name__ == "__main__":
            logdrive.follow(sys.argv[1])
            child = multiprocessing.get_context("spawn").Process(target=work)
            child.start()
            child.join()
    """
    receiver.kill()
    run(programs, source, receiver.url(name="shop", **{"close.deadline": None}))
    receiver.start()
    assert sorted(receiver.drained(name="shop")) == ["late", "order"]
