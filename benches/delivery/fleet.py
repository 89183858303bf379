"""The running contenders. One that fails is stopped, and the others go on."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from driver import Driver
from results import Results

Step = Callable[[Driver], object]


class Fleet:
    def __init__(self, drivers: list[Driver], results: Results) -> None:
        self.drivers = drivers
        self.results = results
        self.failed: list[str] = []

    def together(self, title: str, step: Step) -> None:
        self.run(title, step, at_once=len(self.drivers))

    def in_turn(self, title: str, step: Step) -> None:
        self.run(title, step, at_once=1)

    def run(self, title: str, step: Step, at_once: int) -> None:
        print(time.strftime("%T"), title, file=sys.stderr)
        with ThreadPoolExecutor(at_once) as pool:
            list(pool.map(lambda driver: self.attempt(step, driver), self.drivers))

    def attempt(self, step: Step, driver: Driver) -> None:
        name = driver.contender.name
        if name in self.failed:
            return

        try:
            step(driver)
        except Exception as error:
            print(f"{name} failed: {error!r}; see {driver.errors}", file=sys.stderr)
            self.failed.append(name)
            self.results.discard(driver.contender)
            driver.close()
