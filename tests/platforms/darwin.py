"""Tests the C library with the behaviours of macOS that Linux can simulate.

BACKENDS names a directory with the folders `posix` and `linux`, each with its build of the library.
"""

import os
import pathlib
import re
import socketserver
import subprocess
import tempfile
import threading
import unittest

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BACKENDS = pathlib.Path(os.environ["BACKENDS"])


class Darwin(unittest.TestCase):
    def setUp(self):
        work = tempfile.TemporaryDirectory()
        self.addCleanup(work.cleanup)
        self.work = pathlib.Path(work.name)
        self.preload = self.compile("gcc", "darwin.c", "-shared", "-fPIC")

    def compile(self, compiler, source, *arguments):
        output = self.work / f"{source}.out"
        includes = ["-I", ROOT / "include", "-I", ROOT / "bindings/c/tests/c"]
        subprocess.run([compiler, "-Wall", "-Werror", *includes, HERE / source, *arguments, "-o", output], check=True)
        return output

    def output(self, build, url, backend="posix"):
        program = self.compile(*build, *(BACKENDS / backend).glob("liblogdrive.*"))
        environment = {"LD_PRELOAD": self.preload, "LD_LIBRARY_PATH": BACKENDS / backend}
        command = [program, f"{url}&ring.dir={self.work}/rings"]
        return subprocess.check_output(command, env=environment, text=True, timeout=120)

    def test_a_thread_that_ends_frees_its_ring(self):
        build, url = ["gcc", "ended_threads.c"], f"file://{self.work}/log?name=threads"
        self.assertEqual(self.output(build, url, "linux"), "mapped\n", "the simulation has no effect")
        self.assertEqual(self.output(build, url), "unmapped\n")

    def test_syslog_confirms_its_records_and_sends_each_once(self):
        received = []

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                received.extend(re.findall(rb"line (\d)", self.rfile.read()))

        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever).start()
            try:
                self.output(["gcc", "ended_threads.c"], f"syslog://127.0.0.1:{server.server_address[1]}/app?name=app")
            finally:
                server.shutdown()

        self.assertEqual(sorted(map(int, received)), list(range(10)))

    def test_a_named_format_gives_the_same_line_without_elf(self):
        expected = ["state open after 3 tries|", "cart has 2 items|", "body {} refused|status=400"]
        for flags in [], ["-U__ELF__"]:
            output = self.output(["g++", "named_format.cpp", "-std=c++23", *flags], "stdout://?layout={message}|{fields}")
            self.assertEqual(output.splitlines(), expected, flags)


if __name__ == "__main__":
    unittest.main()
