"""rsyslog, as the agent that ships a service's file to Kafka."""

import json
import platform
from pathlib import Path

from rig import PEERS

# imfile uses inotify, as its manual recommends, and the action retries for ever.
# rsyslog's own messages go to standard error, and not to the host's log.
CONFIGURATION = """
global(workDirectory="{work}" processInternalMessages="on" net.enableDNS="off")
module(load="imfile")
module(load="{omkafka}")
template(name="line" type="string" string="%msg%")
input(type="imfile" file="{file}" tag="shop" ruleset="ship")
ruleset(name="ship" queue.type="FixedArray" queue.size="100000" queue.dequeueBatchSize="4096") {{
  action(type="omkafka" broker=["{address}"] topic="{topic}" template="line" partitions.auto="on"
         confParam={properties} resubmitOnFailure="on"
         action.resumeRetryCount="-1" action.resumeInterval="1")
}}
*.warning action(type="omfile" file="/dev/stderr")
"""


def command(file: Path, address: str, topic: str, properties: list[str]) -> list[str]:
    libraries = f"usr/lib/{platform.machine()}-linux-gnu"
    daemon = PEERS / "rsyslog-daemon"
    plugin = PEERS / "rsyslog-kafka"

    settings = CONFIGURATION.format(
        work=file.parent,
        omkafka=plugin / libraries / "rsyslog/omkafka.so",
        file=file,
        address=address,
        topic=topic,
        properties=json.dumps(properties),
    )
    configuration = file.with_name("rsyslog.conf")
    configuration.write_text(settings)

    environment = [
        f"LD_LIBRARY_PATH={daemon / libraries}:{plugin / libraries}",
        f"RSYSLOG_MODDIR={daemon / libraries}/rsyslog/",
    ]
    options = ["-n", "-iNONE", "-f", str(configuration)]
    return ["env", *environment, f"{daemon}/usr/sbin/rsyslogd", *options]
