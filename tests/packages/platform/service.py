"""Usage: service.py URL hello|crash|idle|fork"""

import os
import signal
import sys

import logdrive

url, mode = sys.argv[1:]
log = logdrive.Client(url, fail_fast=True)
if mode == "hello":
    assert log.info("hello from Python")
elif mode == "crash":
    assert all(log.info("before the kill") for _ in range(2000))
    os.kill(os.getpid(), signal.SIGKILL)
elif mode == "fork":
    child = os.fork()
    assert not child or os.waitpid(child, 0)[1] == 0
    assert all(log.info("parent" if child else "child") for _ in range(1000))
else:
    assert log.info("restarted")
    sys.stdin.read()
assert log.close(60)
