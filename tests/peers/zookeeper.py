"""A ZooKeeper server on 127.0.0.1:2181, and a client of it that obeys its standard input.

Usage: zookeeper.py LIBS_FOLDER DATA_FOLDER. LIBS_FOLDER holds ZooKeeper's jars (Apache Kafka 3.9
brings them). Says `ready` when it serves, then answers every line with `ok`:

    set PATH DATA     a node, with those above it
    delete PATH
    hide PATH         an ACL that lets nobody read the node
    persistent PATH   fails unless the node is persistent
    absent PATH       fails if the node exists
    await PATH        waits for the node, and fails after a minute
    alone             fails unless all other sessions end, long before they would expire
    kill              SIGKILL of the server
    start             the server again, with what it had stored

Ends with its standard input.
"""

import socket
import subprocess
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.security import make_acl

PORT = 2181
libs, data = sys.argv[1:3]


def start():
    server = subprocess.Popen(
        ["java", "-Xmx128m", "-cp", f"{libs}/*", "-Dzookeeper.admin.enableServer=false",
         "-Dzookeeper.4lw.commands.whitelist=mntr",
         "org.apache.zookeeper.server.ZooKeeperServerMain", str(PORT), data],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )
    client = KazooClient(hosts=f"127.0.0.1:{PORT}", timeout=30)
    client.start(timeout=60)
    return server, client


def statistics():
    with socket.create_connection(("127.0.0.1", PORT)) as connection:
        connection.sendall(b"mntr")
        return connection.makefile().read()


server, client = start()
print("ready", flush=True)
try:
    for line in sys.stdin:
        command, *words = line.split()
        if command == "set":
            client.ensure_path(words[0])
            client.set(words[0], " ".join(words[1:]).encode())
        elif command == "delete":
            client.delete(words[0])
        elif command == "hide":
            client.set_acls(words[0], [make_acl("world", "anyone", admin=True)])
        elif command == "persistent":
            assert client.exists(words[0]).ephemeralOwner == 0
        elif command == "absent":
            assert not client.exists(words[0])
        elif command == "await":
            created = threading.Event()
            if not client.exists(words[0], watch=lambda _, created=created: created.set()):
                assert created.wait(60)
        elif command == "alone":
            deadline = time.monotonic() + 10
            while "zk_global_sessions\t1\n" not in statistics():
                assert time.monotonic() < deadline
                time.sleep(0.1)
        elif command == "kill":
            client.stop()
            server.kill()
            server.wait()
        elif command == "start":
            server, client = start()
        print("ok", flush=True)
finally:
    server.kill()
    server.wait()
