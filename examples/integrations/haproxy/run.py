#!/usr/bin/env python3
"""Five receivers behind HAProxy, four producers with long-lived connections: who gets what?

    examples/integrations/haproxy/run.py --rebind off      the uneven case: each connection stays where it first went
    examples/integrations/haproxy/run.py --rebind on       the same, with lanes that move
    examples/integrations/haproxy/run.py --full-disk       one receiver's disk fills up, until its retention frees it

After a third of the time one receiver is restarted, after two thirds a sixth one joins. With
--full-disk, receiver 0 has a small tmpfs instead, in a mount namespace of this script. Prints how
much each receiver stored in each of the three parts and draws it (balance-off.svg, balance-on.svg,
balance-full-disk.svg). The producers' status page is served meanwhile.
At the end `logdrive verify` says whether anything is missing. Needs HAProxy and a logdrive binary
(cargo build --release -p logdrive-cli).
"""

import argparse
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

PRODUCERS, RECEIVERS = 4, 6
# Offsets from HAProxy's port: the receivers follow it, then come their metrics and the status page.
METRICS, PAGE = 10, 20
SAMPLE_SECONDS = 0.5
LINE = b"GET /api/v1/orders?page=%d HTTP/1.1 200 5316 Mozilla/5.0 (X11; Linux x86_64) producer=%d " + b"x" * 100
COLOURS = ["#1b6ca8", "#d1495b", "#66a182", "#edae49", "#5c4b8a", "#333333"]


def main():
    here = os.path.dirname(os.path.abspath(__file__))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rebind", choices=["on", "off"], default="on")
    parser.add_argument("--full-disk", action="store_true", help="fill the disk of receiver 0")
    parser.add_argument("--port", type=int, default=19100, help="the first of 21 local ports (%(default)s)")
    parser.add_argument("--seconds", type=int, default=45, help="how long (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=3000, help="records per second and producer (%(default)s)")
    parser.add_argument("--logdrive", default=f"{here}/../../../target/release/logdrive", help="the binary")
    parser.add_argument("--plot", help="the picture to draw (default: see above)")
    options = parser.parse_args()
    if options.full_disk and "HAS_OWN_MOUNTS" not in os.environ:
        command = ["unshare", "--map-root-user", "--mount", sys.executable, *sys.argv]
        os.execvpe("unshare", command, {**os.environ, "HAS_OWN_MOUNTS": "1"})
    with tempfile.TemporaryDirectory(prefix="logdrive-haproxy-") as folder:
        run = Run(options, folder)
        try:
            run.play()
        finally:
            run.stop()
        run.print_shares()
        run.draw(options.plot or f"balance-{'full-disk' if options.full_disk else options.rebind}.svg")
        code = run.verify()
        if options.full_disk:
            subprocess.run(["umount", f"{folder}/receiver-0"], check=True)
        sys.exit(code)


class Run:
    def __init__(self, options, folder):
        self.options, self.folder = options, folder
        self.receivers, self.samples, self.degraded = {}, [], []
        if options.full_disk:
            os.mkdir(f"{folder}/receiver-0")
            subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "tmpfs", f"{folder}/receiver-0"], check=True)
        for number in range(RECEIVERS - 1):
            self.start_receiver(number)
        if options.full_disk:
            self.crowd_disk()
        os.makedirs(f"{folder}/rings", mode=0o700, exist_ok=True)
        page = f"127.0.0.1:{options.port + PAGE}"
        self.exporter = subprocess.Popen([options.logdrive, "metrics", "--listen", page, "--dir", f"{folder}/rings"],
                                         stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        print(f"status page: http://{page}/", flush=True)
        self.haproxy = self.start_haproxy()
        self.is_over = threading.Event()
        self.producers = [self.start_producer(number) for number in range(PRODUCERS)]

    def start_receiver(self, number):
        port = self.options.port + 1 + number
        command = [self.options.logdrive, "receive", "--listen", f"127.0.0.1:{port}",
                   "--metrics", f"127.0.0.1:{port + METRICS}", "--dir", f"{self.folder}/receiver-{number}"]
        if self.options.full_disk and number == 0:
            # Retention runs every 5 s, so this frees the disk after about two thirds of the time.
            command += ["--keep", f"{max(1, self.options.seconds * 2 // 3 - 4)}s"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        if not process.stdout.readline().startswith(b"listening"):
            sys.exit(f"{' '.join(command)} did not start")
        self.receivers[number] = process

    def crowd_disk(self):
        """Gives receiver 0 older records, and leaves it room for a third of the time."""
        url = f"receivers://127.0.0.1:{self.options.port + 1}/backlog?ring.dir={self.folder}/backlog&codec=none"
        share = PRODUCERS * self.options.rate * len(LINE) / (RECEIVERS - 1)
        backlog = (b"x" * 9_999 + b"\n") * int(share * self.options.seconds / 10_000)
        subprocess.run([self.options.logdrive, "ship", "--to", url], input=backlog,
                       check=True, stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        size = stored(f"{self.folder}/receiver-0") + int(share * self.options.seconds * 0.4)
        subprocess.run(["mount", "--options-mode", "ignore", "-o", f"remount,size={size}", f"{self.folder}/receiver-0"],
                       check=True)

    def start_haproxy(self):
        port = self.options.port
        servers = "".join(
            f"  server r{n} 127.0.0.1:{port + 1 + n} check port {port + 1 + n + METRICS} inter 500ms fall 1 rise 1\n"
            for n in (self.receivers if self.options.full_disk else range(RECEIVERS))
        )
        with open(f"{self.folder}/haproxy.cfg", "w", encoding="ascii") as file:
            file.write(
                "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 10m\n  timeout server 10m\n"
                f"frontend in\n  bind 127.0.0.1:{port}\n  default_backend receivers\n"
                "backend receivers\n  option httpchk GET /ready\n  timeout check 2s\n"
                f"  balance {'leastconn' if self.options.full_disk else 'roundrobin'}\n{servers}"
            )
        process = subprocess.Popen(["haproxy", "-db", "-f", file.name], stderr=subprocess.DEVNULL)
        while process.poll() is None:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    break
            time.sleep(0.1)
        return process

    def start_producer(self, number):
        moving = "rebind.interval=3s&lanes=12" if self.options.rebind == "on" else \
            "rebind.interval=0&rebind.bytes=0&lanes=1"
        url = (f"receivers://127.0.0.1:{self.options.port}/lines?name=producer-{number}&ring.dir={self.folder}/rings"
               f"&codec=none&linger=5ms&batch.bytes=8KiB&{moving}")
        process = subprocess.Popen([self.options.logdrive, "ship", "--to", url], stdin=subprocess.PIPE,
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        threading.Thread(target=self.feed, args=(process, number), daemon=True).start()
        return process

    def feed(self, process, number):
        """Lines at a steady pace."""
        fed, start = 0, time.monotonic()
        while not self.is_over.wait(0.01):
            due = int((time.monotonic() - start) * self.options.rate)
            process.stdin.write(b"".join(LINE % (n, number) + b"\n" for n in range(fed, due)))
            process.stdin.flush()
            fed = due
        process.stdin.close()

    def play(self):
        start, third = time.monotonic(), self.options.seconds / 3
        events = [(third, self.restart_one), (2 * third, lambda: self.start_receiver(RECEIVERS - 1))]
        if self.options.full_disk:
            events = []
            while not self.received(0) and time.monotonic() - start < 30:
                time.sleep(0.1)
            start = time.monotonic()
            # The older records' age starts now, however long the start has taken.
            for entry in os.scandir(f"{self.folder}/receiver-0/backlog-0"):
                os.utime(entry)
        totals, last = [0] * RECEIVERS, [self.received(n) for n in range(RECEIVERS)]
        while (passed := time.monotonic() - start) < self.options.seconds:
            if events and passed >= events[0][0]:
                events.pop(0)[1]()
            current = [self.received(n) for n in range(RECEIVERS)]
            # A counter starts again when its receiver does.
            totals = [total + max(0, now - before) for total, now, before in zip(totals, current, last)]
            last = current
            self.samples.append((passed, totals))
            if 'kind="degraded"} 1' in metrics(self.options.port + PAGE):
                self.degraded.append(passed)
            time.sleep(SAMPLE_SECONDS)

    def received(self, number):
        lines = metrics(self.options.port + 1 + number + METRICS).splitlines()
        return sum(float(line.split()[1]) for line in lines if line.startswith("logdrive_received_bytes_total "))

    def parts(self):
        if self.options.full_disk:
            return ["at first", "disk full", "retention"]
        return ["at first", "one restarted", "one added"]

    def restart_one(self):
        self.receivers[1].kill()
        self.receivers[1].wait()
        self.start_receiver(1)

    def stop(self):
        self.is_over.set()
        for process in self.producers:
            process.wait()
        for process in [self.haproxy, self.exporter, *self.receivers.values()]:
            process.terminate()
            process.wait()

    def totals_at(self, second: float) -> list[float]:
        """The last sample up to `second`. In a short or slow run, a part can have no sample of its own."""
        earlier = [totals for at, totals in self.samples if at <= second]
        return earlier[-1] if earlier else [0] * RECEIVERS

    def print_shares(self):
        third = self.options.seconds / 3
        print(f"MB stored by each receiver in the last half of each part, rebinding {self.options.rebind}:")
        for part, name in enumerate(self.parts()):
            begin, end = self.totals_at((part + 0.5) * third), self.totals_at((part + 1) * third)
            running = len(self.receivers) if part == 2 else RECEIVERS - 1
            grown = [(end[n] - begin[n]) / 1e6 for n in range(running)]
            ratio = f"{max(grown) / min(grown):.2f}" if min(grown) > 0 else "infinite"
            print(f"  {name:14}", " ".join(f"{size:6.2f}" for size in grown), f"  max/min {ratio}")
        if self.degraded:
            print(f"degraded from {self.degraded[0]:.0f} s to {self.degraded[-1]:.0f} s")

    def draw(self, path):
        """MB/s of each receiver over the time, as SVG."""
        rates = []
        for (t0, before), (t1, after) in zip(self.samples[:-3], self.samples[3:]):
            rates.append(((t0 + t1) / 2, [(b - a) / 1e6 / (t1 - t0) for a, b in zip(before, after)]))
        top = 1.1 * max((max(values) for _, values in rates), default=0) or 1
        width, height, left, bottom = 720, 300, 60, 40

        def x(at):
            return left + at / self.options.seconds * (width - left - 110)

        def y(value):
            return height - bottom - value / top * (height - bottom - 30)

        parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
                 'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>',
                 f'<text x="{left}" y="18">MB/s stored by each receiver behind HAProxy, rebinding '
                 f'{self.options.rebind}</text>']
        if self.options.full_disk and self.degraded:
            begin, end = x(self.degraded[0]), x(self.degraded[-1])
            parts.append(f'<rect x="{begin:.1f}" y="24" width="{end - begin:.1f}" height="{height - bottom - 24}" '
                         f'fill="#fff3cf"/><text x="{begin + 4:.1f}" y="42" fill="#555">the page says "degraded"</text>')
        for tick in range(5):
            value = top * tick / 4
            parts.append(f'<line x1="{left}" x2="{x(self.options.seconds)}" y1="{y(value)}" y2="{y(value)}" '
                         f'stroke="#ddd"/><text x="{left - 8}" y="{y(value) + 4}" text-anchor="end">{value:.2f}</text>')
        for third, label in [] if self.options.full_disk else enumerate(self.parts()[1:], 1):
            at = x(third * self.options.seconds / 3)
            parts.append(f'<line x1="{at}" x2="{at}" y1="24" y2="{height - bottom}" stroke="#888" '
                         f'stroke-dasharray="4"/><text x="{at + 4}" y="34" fill="#555">{label}</text>')
        for second in range(0, self.options.seconds + 1, 15):
            parts.append(f'<text x="{x(second)}" y="{height - bottom + 18}" text-anchor="middle">{second} s</text>')
        for number in self.receivers:
            points = " ".join(f"{x(at):.1f},{y(values[number]):.1f}" for at, values in rates)
            parts.append(f'<polyline points="{points}" fill="none" stroke="{COLOURS[number]}" stroke-width="1.8"/>')
            parts.append(f'<text x="{width - 100}" y="{50 + 18 * number}" fill="{COLOURS[number]}">'
                         f"receiver {number}</text>")
        with open(path, "w", encoding="ascii") as file:
            file.write("\n".join([*parts, "</svg>\n"]))
        print(f"drawn: {path}")

    def verify(self):
        if any(process.returncode for process in self.producers):
            return "a producer did not deliver all of its records"
        dirs = [f"{self.folder}/receiver-{n}" for n in range(RECEIVERS) if os.path.isdir(f"{self.folder}/receiver-{n}")]
        return subprocess.run([self.options.logdrive, "verify", *dirs], check=False).returncode


def metrics(port):
    try:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{port}/metrics", timeout=5) as response:
            return response.read().decode()
    except OSError:
        return ""


def stored(folder):
    total = 0
    for place, _, names in os.walk(folder):
        for name in names:
            try:
                total += os.stat(os.path.join(place, name)).st_size
            except FileNotFoundError:
                pass
    return total


main()
