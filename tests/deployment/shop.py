"""Like shop.c, in worker processes. Their parent logs nothing, so a signal ends it before them."""

import logging
import multiprocessing
import os
import sys
import time

import logdrive

WORKERS = 4


def work(prefix: str) -> None:
    number = 0
    while not os.path.exists("/app/exit"):
        logging.info("%s %d", prefix, number)
        os.write(sys.stdout.fileno(), f"{prefix} {number}\n".encode())
        number += 1
        time.sleep(0.02)


logging.getLogger().addHandler(logdrive.Handler())
logging.getLogger().setLevel("INFO")

context = multiprocessing.get_context("fork")
workers = [context.Process(target=work, args=[f"{sys.argv[1]}-{it}"]) for it in range(WORKERS)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
