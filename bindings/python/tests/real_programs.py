"""Real programs with logdrive, and the recipes of docs/migration.md. Only `.ci/programs` runs these.

The Python servers log each record first to `ours.log` and then, by a `FileHandler`, to
`standard.log`. A call leaves its line to the background if the file is slow or locked, so checks of
when a line appears hold only on an idle machine.
"""

from __future__ import annotations

import contextlib
import gzip
import http.client
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from conftest import PATIENCE_SECONDS, Programs, Receiver, assert_limit, wait_until
from test_servers import Connection, listens

ROOT = Path(__file__).parents[3]
MIGRATION = ROOT / "docs" / "migration.md"
JOBS = 60
FORMAT = "%(asctime)s %(process)d %(levelname)s %(message)s"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"line": {"format": FORMAT}},
    "handlers": {
        "ours": {"class": "logdrive.Handler", "filename": "ours.log", "formatter": "line"},
        "standard": {"class": "logging.FileHandler", "filename": "standard.log", "formatter": "line"},
    },
    "root": {"handlers": ["ours", "standard"], "level": "INFO"},
}
# Every third job fails.
JOB = """
import logging, pathlib

def work(number):
    logging.getLogger("shop").info("working on %d", number)
    if number % 3 == 0:
        raise KeyError(f"job {number}")

def witness(number):
    has_traceback = f"KeyError: 'job {number}'" in pathlib.Path("ours.log").read_text()
    with open("ended", "a") as ended:
        ended.write(f"{number} {has_traceback}\\n")
"""


def recipe(heading: str, number: int = 0) -> str:
    """Returns an example below a heading, by default the first."""
    section = MIGRATION.read_text().split(f"# {heading}\n")[1]
    return section.split("```")[2 * number + 1].partition("\n")[2]


def peer(name: str) -> Path:
    folder = Path(os.environ["PEERS_DIR"]) / name
    assert (folder / ".installed").exists(), f"run tests/peers/setup.sh {name}"
    return folder


def with_python_programs() -> dict[str, str]:
    [packages] = peer("python-programs").glob("lib/python*/site-packages")
    return {"PYTHONPATH": str(packages)}


def with_spark() -> dict[str, str]:
    return {
        "PYSPARK_PYTHON": str(peer("spark") / "bin" / "python"),
        "SPARK_LOCAL_IP": "127.0.0.1",
        "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    }


def read(path: Path) -> str:
    return path.read_text() if path.exists() else ""


def run(folder: Path, *command: str | Path, **variables: str) -> None:
    subprocess.run(command, cwd=folder, env={**os.environ, **variables}, check=True, timeout=5 * PATIENCE_SECONDS)


class Server:
    """A process whose output goes to a file."""

    def __init__(self, process: subprocess.Popen[bytes], output: Path) -> None:
        self.process = process
        self.output = output

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        wait_until(lambda: condition() or self.process.poll() is not None, what)
        assert self.process.poll() is None, read(self.output)

    def terminate(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_SECONDS)


@contextlib.contextmanager
def serving(folder: Path, name: str, *command: str | Path, **variables: str) -> Iterator[Server]:
    output = folder / f"{name}.out"
    environment = {**os.environ, "PYTHONUNBUFFERED": "1", **variables}
    with output.open("w") as file:
        process = subprocess.Popen(command, cwd=folder, env=environment, stdout=file, stderr=file, start_new_session=True)
    try:
        yield Server(process, output)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def assert_no_line_is_missing(folder: Path) -> None:
    assert sorted(read(folder / "ours.log").splitlines()) == sorted(read(folder / "standard.log").splitlines())


def assert_tracebacks_were_in_time(folder: Path) -> None:
    ended = read(folder / "ended").splitlines()
    late = [number for number in range(0, JOBS, 3) if f"{number} True" not in ended]
    assert_limit(not late, f"the tracebacks of the jobs {late} were late")


def assert_order(folder: Path, steps_of: Callable[[int], list[str]]) -> None:
    """Checks that the lines with the texts of each job's steps are in that order."""

    def jobs_out_of_order(name: str) -> list[int]:
        text = read(folder / name)
        places = [[text.index(step) for step in steps_of(number)] for number in range(JOBS)]
        return [number for number, found in enumerate(places) if found != sorted(found)]

    assert jobs_out_of_order("standard.log") == []
    wrong = jobs_out_of_order("ours.log")
    assert_limit(not wrong, f"an effect precedes its cause in the jobs {wrong}")


def test_timed_celery_with_prefork_workers(tmp_path: Path, programs: Programs) -> None:
    source = """
import celery, logdrive
from celery import signals

@signals.after_setup_logger.connect
@signals.after_setup_task_logger.connect
def use_logdrive(logger, logfile, **_):
    standard = logger.handlers.pop()
    standard.close()
    handler = logdrive.Handler(filename=logfile)
    handler.setFormatter(standard.formatter)
    logger.addHandler(handler)

app = celery.Celery("tasks", broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}
app.conf.task_ignore_result = True
task = app.task(work, name="work")

@signals.after_setup_logger.connect
@signals.after_setup_task_logger.connect
def add_standard(logger, **_):
    [ours] = logger.handlers
    assert isinstance(ours, logdrive.Handler)
    standard = logging.FileHandler("standard.log")
    standard.setFormatter(ours.formatter)
    logger.addHandler(standard)

@signals.task_postrun.connect
def after_task(args, **_):
    witness(*args)
"""
    programs.write(JOB + source, "tasks.py")
    (tmp_path / "queue").mkdir()
    send = f"import tasks\nfor number in range({JOBS}): tasks.task.apply_async([number], task_id=str(number))"
    run(tmp_path, sys.executable, "-c", send)
    command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "--pool", "prefork", "--concurrency", "2"]
    command += ["--loglevel", "INFO", "--logfile", "ours.log", "--prefetch-multiplier", str(JOBS)]
    with serving(tmp_path, "celery", *command) as worker:
        worker.wait_until(lambda: read(tmp_path / "ended").count("\n") == JOBS, "every task has ended")
        worker.terminate()

    def steps_of(number: int) -> list[str]:
        outcome = "succeeded" if number % 3 else "raised"
        return [f"work[{number}] received", f"working on {number}\n", f"work[{number}] {outcome}"]

    assert_no_line_is_missing(tmp_path)
    assert_order(tmp_path, steps_of)
    assert_tracebacks_were_in_time(tmp_path)


def test_timed_rq_with_a_fork_for_each_job(tmp_path: Path, programs: Programs) -> None:
    programs.write(JOB, "jobs.py")
    programs.write(f"DICT_CONFIG = {LOGGING}", "settings.py")
    socket = tmp_path / "redis"
    send = f"""
import redis, rq
queue = rq.Queue(connection=redis.Redis(unix_socket_path={str(socket)!r}))
for number in range({JOBS}):
    queue.enqueue("jobs.work", number)
    queue.enqueue("jobs.witness", number)
"""
    redis_command = [peer("redis") / "bin" / "redis-server", "--port", "0", "--unixsocket", socket, "--save", ""]
    command = [sys.executable, "-m", "rq.cli", "worker", "--config", "settings", "--url", f"unix://{socket}"]
    with serving(tmp_path, "redis", *redis_command) as redis:
        redis.wait_until(lambda: "Ready to accept" in read(redis.output), "Redis is ready")
        run(tmp_path, sys.executable, "-c", send, **with_python_programs())
        with serving(tmp_path, "rq", *command, **with_python_programs()) as worker:
            worker.wait_until(lambda: read(tmp_path / "ended").count("\n") == JOBS, "every job has ended")
            worker.terminate()
    assert_no_line_is_missing(tmp_path)
    assert_order(tmp_path, lambda number: [f"jobs.work({number})", f"working on {number}\n", f"jobs.witness({number})"])
    assert_tracebacks_were_in_time(tmp_path)


def test_timed_django_until_sigterm(tmp_path: Path, programs: Programs) -> None:
    source = f"""
from django.http import HttpResponse
from django.urls import path

SECRET_KEY = "test"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop"
LOGGING = {LOGGING} | {{"loggers": {{"django.server": {{"handlers": [], "propagate": True}}}}}}
urlpatterns = [
    path("work/<int:number>", lambda request, number: HttpResponse(work(number))),
    path("witness/<int:number>", lambda request, number: HttpResponse(witness(number))),
]
"""
    programs.write(JOB + source, "shop.py")
    command = [sys.executable, "-m", "django", "runserver", "--noreload", "--settings", "shop", "127.0.0.1:0"]
    announcement = re.compile(r"http://(127\.0\.0\.1:\d+)/")
    with serving(tmp_path, "django", *command) as server:
        server.wait_until(lambda: announcement.search(read(server.output)), "Django listens")
        [address] = announcement.findall(read(server.output))
        for number in range(JOBS):
            for view in ("work", "witness"):
                with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
                    connection.request("GET", f"/{view}/{number}")
                    connection.getresponse().read()
        server.wait_until(lambda: read(tmp_path / "standard.log").count('"GET /') == 2 * JOBS, "all is logged")
        server.terminate()
    # Django does not handle SIGTERM, so it leaves any line that was waiting for the background.
    missing = set(read(tmp_path / "standard.log").splitlines()) - set(read(tmp_path / "ours.log").splitlines())
    assert_limit(not missing, f"{len(missing)} lines are missing")
    assert_order(tmp_path, lambda number: [f"working on {number}\n", f"GET /work/{number} "])
    assert_tracebacks_were_in_time(tmp_path)


@pytest.mark.parametrize("target", ["sys.stderr", "'stderr://'"])
def test_gunicorn_with_captured_output_and_logrotate(tmp_path: Path, programs: Programs, target: str) -> None:
    application = f"""
        import logging, os, sys, logdrive
        logging.basicConfig(level="INFO", format="%(message)s", handlers=[logdrive.Handler({target})])

        def application(environ, start_response):
            if environ["PATH_INFO"] != "/console":
                logging.info("served %s", environ["PATH_INFO"])
                assert logging.root.handlers[0].target.flush(60)
            start_response("200 OK", [])
            return [os.readlink("/proc/self/fd/2").encode()]
    """
    programs.write(application, "shop.py")
    log, socket = tmp_path / "error.log", tmp_path / "http.sock"
    rules = f"{log} {{\nrotate 9\ncreate\ncompress\ndelaycompress\npostrotate\nkill -USR1 $(cat pid)\nendscript\n}}\n"
    configuration = programs.write(rules, "logrotate.conf")
    logrotate = [peer("logrotate") / "usr/sbin/logrotate", "--force", "--state", "state", configuration]
    libraries = ":".join(map(str, peer("logrotate").glob("usr/lib/*-linux-gnu")))

    def get(path: str) -> str:
        with contextlib.closing(Connection(socket)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            assert response.status == 200
            return response.read().decode()

    command = [sys.executable, "-m", "gunicorn", "--bind", f"unix:{socket}", "--pid", "pid", "--capture-output"]
    with serving(tmp_path, "gunicorn", *command, "--error-logfile", log, "shop:application") as server:
        server.wait_until(lambda: listens(socket), "gunicorn listens")
        for day in range(3):
            if day > 0:
                run(tmp_path, *logrotate, LD_LIBRARY_PATH=libraries)
            server.wait_until(lambda: get("/console") == str(log), "the worker has reopened its log")
            for number in range(30):
                get(f"/{day}/{number}")
        server.terminate()

    texts = [gzip.decompress((tmp_path / "error.log.2.gz").read_bytes()).decode(), read(tmp_path / "error.log.1"), read(log)]
    for day, text in enumerate(texts):
        assert re.findall("^served (.*)", text, re.MULTILINE) == [f"/{day}/{number}" for number in range(30)]


def test_scrapy_with_a_handler_for_its_file(tmp_path: Path, programs: Programs) -> None:
    settings = """
        import logging, logdrive

        LOG_ENABLED = TELNETCONSOLE_ENABLED = False
        handler = logdrive.Handler("scrapy.log", name="shop", level="INFO")
        line = "%(asctime)s [%(name)s] %(levelname)s: %(message)s"
        logging.basicConfig(handlers=[handler], format=line, datefmt="%Y-%m-%d %H:%M:%S")
    """
    programs.write(settings, "settings.py")
    spider = """
        import scrapy

        class Shop(scrapy.Spider):
            name = "shop"
            start_urls = ["data:,order"]

            def parse(self, response):
                self.logger.info("found %s", response.text)
    """
    command = [sys.executable, "-m", "scrapy", "runspider", programs.write(spider, "spider.py")]
    run(tmp_path, *command, SCRAPY_SETTINGS_MODULE="settings", **with_python_programs())
    text = read(tmp_path / "scrapy.log")
    assert len(re.findall(r"^[\d-]{10} [\d:]{8} \[shop\] INFO: found order$", text, re.MULTILINE)) == 1
    assert "Spider closed (finished)" in text and "] DEBUG: " not in text


# The project of the tests of `follow`. It does not mention logdrive.
SHOP = """
import celery
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

urlpatterns = [path("<int:number>", lambda request, number: HttpResponse(work(number)))]
wsgi, asgi = get_wsgi_application(), get_asgi_application()

app = celery.Celery("shop", broker="memory://", broker_transport_options={"polling_interval": 0.05})
task = app.task(work, name="work")
celery.signals.worker_ready.connect(lambda **_: [task.delay(number) for number in range(4)], weak=False)

if __name__ == "__main__":
    import uvicorn
    uvicorn.run(asgi, uds="http.sock", lifespan="off")
"""
SHOP_SETTINGS = """
SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF = "test", ["*"], "shop"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "INFO"},
}
"""


def following(programs: Programs, receiver: Receiver, command: str) -> contextlib.AbstractContextManager[Server]:
    programs.write(JOB + SHOP, "shop.py")
    programs.write(SHOP_SETTINGS, "settings.py")
    variables = {"DJANGO_SETTINGS_MODULE": "settings", "PYTHON_LOGDRIVE_URL": receiver.url(name="shop")}
    # Celery prints this warning without `logging`.
    variables["PYTHONWARNINGS"] = "ignore:You're running the worker with superuser"
    return serving(programs.folder, "console", sys.executable, *command.split(), **variables)


def unsent_lines(console: str, receiver: Receiver) -> list[str]:
    """Removes each record of the server from the console, and returns what is left beside the formatters' own text."""
    records = receiver.records()
    texts = [it["value"] for it in records] + [it["attributes"].get("exception.stacktrace", "") for it in records]
    for text in sorted(texts, key=len, reverse=True):
        assert text in console, "the server has a record more often than the console"
        console = console.replace(text, "", 1)

    receiver.verified()
    # The prefixes of gunicorn and Celery, or uvicorn's level and the phrase that it adds to a status.
    return [it for it in console.splitlines() if not re.fullmatch(r"(\[[^]]*\] )*|(INFO|ERROR): +(OK|Internal Server Error)?", it)]


@pytest.mark.parametrize(
    "command",
    [
        "-m gunicorn --workers 2 --access-logfile - --bind unix:http.sock shop:wsgi",
        "-m uvicorn --lifespan off --uds http.sock shop:asgi",
        "shop.py",
    ],
)
def test_follow_sends_the_console_of_a_web_server(programs: Programs, receiver: Receiver, command: str) -> None:
    socket = programs.folder / "http.sock"
    with following(programs, receiver, command) as server:
        server.wait_until(lambda: listens(socket), "the server listens")
        for number in range(4):
            with contextlib.closing(Connection(socket)) as connection:
                connection.request("GET", f"/{number}")
                assert connection.getresponse().status == (200 if number % 3 else 500)
        server.wait_until(lambda: read(server.output).count('"GET /') == 4, "the requests are logged")
        server.terminate()

    assert "KeyError: 'job 3'" in read(server.output)
    assert unsent_lines(read(server.output), receiver) == []


def test_follow_sends_the_console_of_celery(programs: Programs, receiver: Receiver) -> None:
    command = "-m celery --quiet -A shop worker --concurrency 2 --loglevel INFO --without-mingle"
    with following(programs, receiver, command) as worker:
        worker.wait_until(lambda: len(re.findall(r"\] (succeeded|raised)", read(worker.output))) == 4, "every task has ended")
        worker.terminate()

    assert "KeyError: 'job 3'" in read(worker.output)
    assert unsent_lines(read(worker.output), receiver) == ["worker: Warm shutdown (MainProcess)"]


def jar() -> Path:
    """The programs run in other directories, and `JAR` may be relative to the checkout."""
    return ROOT / os.environ["JAR"]


def java_command(programs: Programs, source: str) -> list[str | Path]:
    """Returns the command for a program whose `logback.xml` has the recipe's appender."""
    root = '<root level="INFO"><appender-ref ref="logdrive"/></root>'
    appender = recipe("Java's rolling appenders")
    programs.write(f"<configuration>{appender}{root}</configuration>", "logback.xml")
    class_path = f".:{jar()}:{peer('rolling')}/libs/*"
    run(programs.folder, "javac", "-proc:none", "-cp", class_path, programs.write(source, "Shop.java"))
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", class_path, "Shop"]


def test_the_recipe_for_rolling_appenders(tmp_path: Path, programs: Programs) -> None:
    source = """
        public class Shop {
          public static void main(String[] arguments) {
            for (int number = 0; number < 11_000; number++) {
              org.slf4j.LoggerFactory.getLogger("shop").info("{} {}", "x".repeat(1000), number);
            }
          }
        }
    """
    run(tmp_path, *java_command(programs, source))
    assert list((tmp_path / "logs").glob("app-????-??-??.0.log*"))
    assert read(tmp_path / "logs" / "app.log").endswith(f" INFO shop: {'x' * 1000} 10999\n")


def test_the_recipe_for_spark(tmp_path: Path, programs: Programs, receiver: Receiver) -> None:
    programs.write(recipe("Spark").replace("127.0.0.1:9092", receiver.address), "log4j2.properties")
    programs.write(recipe("Spark", 1), "spark-defaults.conf")
    # A barrier stage needs both executors.
    source = "import pyspark\nwith pyspark.SparkContext() as spark: spark.range(2, numSlices=2).barrier().mapPartitions(iter).count()"
    # The workers write below Spark's home.
    [installed] = peer("spark").glob("lib/python*/site-packages/pyspark")
    for name in ("bin", "jars", "python"):
        (tmp_path / name).symlink_to(installed / name)

    command = ["bin/spark-submit", "--master", "local-cluster[2,1,1024]", "--conf", "spark.ui.enabled=false"]
    command += ["--conf", f"spark.executor.extraClassPath={jar()}", "--driver-class-path", jar(), programs.write(source)]
    run(tmp_path, *command, SPARK_HOME=str(tmp_path), SPARK_CONF_DIR=str(tmp_path), SPARK_SCALA_VERSION="2.13", **with_spark())
    receiver.drained()

    def executors_of(message: str) -> str:
        return " ".join(sorted(it["attributes"]["executor"] for it in receiver.records() if it["value"].startswith(message)))

    assert executors_of("Successfully stopped SparkContext") == "driver"
    assert re.fullmatch(r"(app-[\d-]+)/0 \1/1", executors_of("Running task"))
