"""Runs a cluster of real Apache Kafka brokers (KRaft) on loopback for as long as its standard input
is open.

    kafka_cluster.py LIBS BROKERS [NAME=VALUE ...]

LIBS is a directory of jars from setup.sh; further arguments are broker settings. The one that is
none of Kafka's, `test.listeners=SASL_SSL,SASL_PLAINTEXT`, adds listeners of those protocols, which
the settings are to configure. `test.cluster=NAME` sets the cluster's ID, as `remake` does.
`test.classes=DIR` extends the class path. Prints
`ready HOST:PORT,...` once all brokers serve. Then it takes commands, one per line, and answers each
with `ok ...` or `error ...`:

    create TOPIC PARTITIONS REPLICAS [NAME=VALUE ...]
    delete TOPIC                  and waits until no broker lists it
    empty TOPIC                   waits until nothing is in it, also of a former topic of its name
    expired TOPIC                 waits until partition 0 has forgotten all producers
    config TOPIC NAME=VALUE ...   changes a topic's settings
    move TOPIC N ...              assigns partition 0 to these brokers, and waits until the first leads it
    truncate TOPIC                deletes the records of partition 0
    deny TOPIC                    forbids every operation on it; needs an authorizer
    kill N                        SIGKILL to broker N, counted from 1
    end N                         SIGTERM to broker N, and waits until it has ended in good order
    start N                       starts it again and waits until it serves
    remake NAME                   kills all, and has a cluster without any data in their place, whose id is made of
                                  NAME, one character; the first one's is 1
    freeze N                      SIGSTOP to broker N
    thaw N                        SIGCONT to it
    quota BYTES                   what a client may produce per second, from now on
    leaders TOPIC N               how many partitions broker N leads
    await TOPIC REPLICAS          waits until every partition has so many replicas in sync
    partitions TOPIC              how many partitions the topic has
    where PROTOCOL                the addresses of that further listener
    scram USER PASSWORD           lets the user in by SCRAM, with both hashes

At the end of its input it kills what it started and removes its files.
"""

import base64
import fcntl
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

import kafka
from confluent_kafka import OFFSET_END, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

DEADLINE_SECONDS = 90
PREFERRED_ELECTION = 0


def archive_classes(libs):
    """Has the JVM store what a broker loads, once for all clusters: they start in half the time."""
    archive = os.path.join(libs, "classes.jsa")
    with open(f"{archive}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(archive):
            cluster = Cluster(libs, 1, [])
            cluster.options = [f"-XX:ArchiveClassesAtExit={archive}.new"]
            try:
                cluster.start_all()
                cluster.create("any", 1, 1)
                cluster.end(1)
            finally:
                cluster.stop()
            # Empty where the JVM cannot do it.
            pathlib.Path(f"{archive}.new").touch()
            os.rename(f"{archive}.new", archive)
    return [f"-XX:SharedArchiveFile={archive}"] if os.path.getsize(archive) else []


class Cluster:
    def __init__(self, libs, count, settings):
        self.libs = libs
        # Of the JVM.
        self.options = []
        # The address that clients are told for a listener's port, if a proxy is in front of it.
        self.advertised = {}
        self.settings = dict(pair.split("=", 1) for pair in settings)
        self.reserved: list[socket.socket] = []
        further = self.settings.pop("test.listeners", "")
        self.further = {name: self.reserve_ports(count) for name in further.split(",") if name}
        self.root = tempfile.mkdtemp(prefix="logdrive-kafka-")
        ports = self.reserve_ports(2 * count)
        self.ports = ports[:count]
        self.voters = ",".join(
            f"{i + 1}@127.0.0.1:{port}" for i, port in enumerate(ports[count:])
        )
        self.controller_ports = ports[count:]
        self.processes = {}
        self.name = self.settings.pop("test.cluster", "1")
        self.classes = self.settings.pop("test.classes", None)
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.admin = None

    def reserve_ports(self, count: int) -> list[int]:
        """Binds ports without listening, so that no other test gets them while a broker is down."""
        sockets = [socket.socket() for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
            # Lets the broker, which sets this option too, bind the same port.
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved += sockets
        return [one.getsockname()[1] for one in sockets]

    def home(self, number):
        return os.path.join(self.root, str(number))

    def where(self, protocol):
        return ",".join(f"127.0.0.1:{port}" for port in self.further[protocol])

    def scram(self, user, password):
        # One request each: a broker takes only one change of a user at a time.
        for mechanism in [ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512]:
            info = ScramCredentialInfo(mechanism, 4096)
            wanted = UserScramCredentialUpsertion(user, info, password.encode())
            self.admin.alter_user_scram_credentials([wanted])[user].result(DEADLINE_SECONDS)

    def configure(self, number):
        replicas = min(3, len(self.ports))
        further = [(name, ports[number - 1]) for name, ports in self.further.items()]
        clients = [("PLAINTEXT", self.ports[number - 1]), *further]
        listeners = [f"{name}://127.0.0.1:{port}" for name, port in clients]
        protocols = ["CONTROLLER:PLAINTEXT", *(f"{name}:{name}" for name, _ in clients)]
        settings = {
            "process.roles": "broker,controller",
            "node.id": number,
            "controller.quorum.voters": self.voters,
            "listeners": ",".join(
                [*listeners, f"CONTROLLER://127.0.0.1:{self.controller_ports[number - 1]}"]
            ),
            "advertised.listeners": ",".join(
                f"{name}://" + self.advertised.get(port, f"127.0.0.1:{port}")
                for name, port in clients
            ),
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": ",".join(protocols),
            "inter.broker.listener.name": "PLAINTEXT",
            "log.dirs": os.path.join(self.home(number), "data"),
            "num.partitions": 4,
            "default.replication.factor": replicas,
            "min.insync.replicas": max(1, replicas - 1),
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            # A dead broker is noticed in seconds, and a dead follower leaves the ISR as fast.
            "broker.session.timeout.ms": 6000,
            "replica.lag.time.max.ms": 6000,
            "log.cleaner.enable": "false",
        }
        settings.update(self.settings)
        os.makedirs(self.home(number))
        path = os.path.join(self.home(number), "server.properties")
        with open(path, "w") as file:
            file.writelines(f"{name}={value}\n" for name, value in settings.items())
        return path

    def java(self, number, *arguments, **options):
        command = [
            "java",
            "-Xmx400m",
            "-Xms64m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            *self.options,
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp",
            os.pathsep.join(filter(None, [os.path.join(self.libs, "*"), self.classes])),
            *arguments,
        ]
        log = open(os.path.join(self.home(number), "log"), "ab")
        with log:
            # Its own group: a Ctrl-C in the terminal is ours to handle, not the broker's.
            return subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, **options
            )

    def format(self, number):
        path = self.configure(number)
        # 16 bytes, as Kafka wants them.
        cluster_id = base64.urlsafe_b64encode(f"logdrive-tests-{self.name}".encode()).decode()
        return self.java(
            number, "kafka.tools.StorageTool", "format", "-t", cluster_id.rstrip("="), "-c", path
        )

    def launch(self, number):
        path = os.path.join(self.home(number), "server.properties")
        self.processes[number] = self.java(number, "kafka.Kafka", path)

    def log_tail(self, number):
        with open(os.path.join(self.home(number), "log"), errors="replace") as file:
            return file.read()[-2000:]

    def start_all(self):
        numbers = range(1, len(self.ports) + 1)
        for process, number in [(self.format(number), number) for number in numbers]:
            if process.wait() != 0:
                raise RuntimeError(f"format of broker {number} failed: {self.log_tail(number)}")
        for number in numbers:
            self.launch(number)
        self.admin = self.admin or AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        self.wait(lambda: len(self.brokers()) == len(self.ports), "not all brokers serve")

    def brokers(self, admin=None):
        for number, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"broker {number} ended: {self.log_tail(number)}")
        try:
            return (admin or self.admin).list_topics(timeout=5).brokers
        except KafkaException:
            return {}

    def wait(self, condition, complaint):
        end = time.monotonic() + DEADLINE_SECONDS
        while not (result := condition()):
            if time.monotonic() > end:
                raise RuntimeError(f"{complaint} after {DEADLINE_SECONDS} s")
            time.sleep(0.2)
        return result

    def partitions(self, topic):
        try:
            # Asking for all topics creates none.
            known = self.admin.list_topics(timeout=5).topics.get(topic)
        except KafkaException:
            return {}
        return known.partitions if known else {}

    def create(self, topic, partitions, replicas, *settings):
        config = dict(pair.split("=", 1) for pair in settings)
        new = NewTopic(topic, int(partitions), int(replicas), config=config)

        def created():
            try:
                self.admin.create_topics([new])[topic].result(DEADLINE_SECONDS)
            except KafkaException as error:
                # The controller may be moving; an attempt that was not answered may have worked.
                return error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS
            return True

        self.wait(created, f"{topic} cannot be created")
        self.wait_for_replicas(topic, replicas)
        # A broker lists a partition before it accepts requests for it.
        self.wait(lambda: self.end_offsets(topic), f"the leaders of {topic} do not respond")

    def wait_for_replicas(self, topic, replicas):
        def in_sync():
            partitions = self.partitions(topic).values()
            return partitions and all(
                len(one.isrs) == int(replicas) and one.leader >= 0 for one in partitions
            )

        self.wait(in_sync, f"{topic} has not {replicas} replicas in sync")

    def config(self, topic, *settings):
        pairs = dict(pair.split("=", 1) for pair in settings)
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic, set_config=pairs)
        self.admin.alter_configs([resource])[resource].result(DEADLINE_SECONDS)

        # The controller responds before the brokers have the change.
        def is_applied() -> bool:
            found = self.admin.describe_configs([resource])[resource].result(DEADLINE_SECONDS)
            return all(found[name].value == value for name, value in pairs.items())

        self.wait(is_applied, f"the settings of {topic} are not applied")

    def delete(self, topic):
        self.admin.delete_topics([topic])[topic].result(DEADLINE_SECONDS)
        # Asked for by name it would be created anew, where brokers may do so.
        self.wait(
            lambda: topic not in self.admin.list_topics(timeout=5).topics,
            f"{topic} is still there",
        )

    def move(self, topic: str, *brokers: str) -> None:
        replicas = [int(number) for number in brokers]
        # librdkafka cannot reassign partitions.
        admin = kafka.KafkaAdminClient(bootstrap_servers=self.bootstrap.split(","))
        try:
            admin.alter_partition_reassignments({kafka.TopicPartition(topic, 0): replicas})

            def is_led() -> bool:
                found = self.partitions(topic).get(0)
                if not found or found.replicas != replicas or set(found.isrs) != set(replicas):
                    return False
                if found.leader != replicas[0]:
                    admin.elect_leaders(PREFERRED_ELECTION, {topic: [0]}, raise_errors=False)
                return found.leader == replicas[0]

            self.wait(is_led, f"broker {replicas[0]} does not lead {topic}")
        finally:
            admin.close()

    def truncate(self, topic: str) -> None:
        for deletion in self.admin.delete_records([TopicPartition(topic, 0, OFFSET_END)]).values():
            deletion.result(DEADLINE_SECONDS)

    def deny(self, topic: str) -> None:
        resource = (ResourceType.TOPIC, topic, ResourcePatternType.LITERAL)
        acl = AclBinding(*resource, "User:*", "*", AclOperation.ALL, AclPermissionType.DENY)
        self.admin.create_acls([acl])[acl].result(DEADLINE_SECONDS)

    def end_offsets(self, topic: str) -> list[int]:
        """The end offset of each partition. Empty unless all leaders respond."""
        newest = {TopicPartition(topic, one): OffsetSpec.latest() for one in self.partitions(topic)}
        try:
            responses = self.admin.list_offsets(newest, request_timeout=5) if newest else {}
            return [one.result(DEADLINE_SECONDS).offset for one in responses.values()]
        except KafkaException:
            return []

    def wait_until_empty(self, topic):
        self.wait(lambda: set(self.end_offsets(topic)) == {0}, f"{topic} is not empty")

    def wait_until_expired(self, topic: str) -> None:
        partition = kafka.TopicPartition(topic, 0)
        admin = kafka.KafkaAdminClient(bootstrap_servers=self.bootstrap.split(","))
        try:
            self.wait(
                lambda: not admin.describe_producers([partition])[partition].active_producers,
                f"{topic} still has producers",
            )
        finally:
            admin.close()

    def quota(self, bytes_per_second):
        is_kafka_3 = any(pathlib.Path(self.libs).glob("kafka-tools-3.*"))
        package = "kafka.admin" if is_kafka_3 else "org.apache.kafka.tools"
        change = self.java(
            1, f"{package}.ConfigCommand", "--bootstrap-server", self.bootstrap, "--alter",
            "--add-config", f"producer_byte_rate={bytes_per_second}",
            "--entity-type", "clients", "--entity-default",
        )
        if change.wait(DEADLINE_SECONDS) != 0:
            raise RuntimeError(f"the quota was not set: {self.log_tail(1)}")

    def kill(self, number):
        process = self.processes.pop(int(number))
        process.kill()
        process.wait()

    def end(self, number):
        process = self.processes.pop(int(number))
        process.terminate()
        process.wait(DEADLINE_SECONDS)

    def remake(self, name):
        for number in list(self.processes):
            self.kill(number)
            shutil.rmtree(self.home(number))
        self.name = name
        self.start_all()

    def start(self, number):
        number = int(number)
        self.launch(number)
        # It is asked itself: what the others say of it may be of the time before it was killed.
        own = AdminClient({"bootstrap.servers": f"127.0.0.1:{self.ports[number - 1]}", "log_level": 0})
        self.wait(lambda: number in self.brokers(own), f"broker {number} does not serve")

    def stop(self):
        for process in self.processes.values():
            # Also one that is frozen dies of it.
            process.kill()
            process.wait()
        for one in self.reserved:
            one.close()
        shutil.rmtree(self.root, ignore_errors=True)

    def obey(self, command, *arguments):
        match command:
            case "create":
                self.create(*arguments)
            case "delete":
                self.delete(*arguments)
            case "empty":
                self.wait_until_empty(*arguments)
            case "expired":
                self.wait_until_expired(*arguments)
            case "config":
                self.config(*arguments)
            case "move":
                self.move(*arguments)
            case "truncate":
                self.truncate(*arguments)
            case "deny":
                self.deny(*arguments)
            case "kill":
                self.kill(*arguments)
            case "end":
                self.end(*arguments)
            case "remake":
                self.remake(*arguments)
            case "start":
                self.start(*arguments)
            case "freeze":
                process = self.processes[int(arguments[0])]
                process.send_signal(signal.SIGSTOP)
                os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            case "thaw":
                self.processes[int(arguments[0])].send_signal(signal.SIGCONT)
            case "quota":
                self.quota(*arguments)
            case "leaders":
                topic, number = arguments
                # A busy cluster may not answer in time.
                partitions = self.wait(lambda: self.partitions(topic), f"{topic} is not described")
                leaders = [one.leader for one in partitions.values()]
                return f" {leaders.count(int(number))}"
            case "await":
                self.wait_for_replicas(*arguments)
            case "where":
                return f" {self.where(*arguments)}"
            case "scram":
                self.scram(*arguments)
            case "partitions":
                return f" {len(self.partitions(*arguments))}"
            case _:
                raise ValueError(f"unknown command {command}")
        return ""


def end(_signal, _frame):
    raise SystemExit(1)


def main():
    signal.signal(signal.SIGTERM, end)
    signal.signal(signal.SIGINT, end)
    libs, count, *settings = sys.argv[1:]
    cluster = Cluster(libs, int(count), settings)
    try:
        cluster.options = archive_classes(libs)
        cluster.start_all()
        print("ready", cluster.bootstrap, flush=True)
        for line in sys.stdin:
            try:
                print(f"ok{cluster.obey(*line.split())}", flush=True)
            except Exception as error:
                text = " ".join(str(error).split())
                print(f"error {text}", flush=True)
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
