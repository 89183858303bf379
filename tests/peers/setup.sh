#!/usr/bin/env bash
# Installs one peer: third-party software for tests, examples or benchmarks. `make setup` installs
# all that the tests need. A second call does not use the network.
#
# Usage: setup.sh NAME
#
# The names in `system_packages` are installed on the host with apt-get, which needs root; `system`
# installs all of them. The others (see the end of this file) go under target/peers or $PEERS_DIR.
set -euo pipefail

declare -A system_packages=(
    [aarch64]='g++-aarch64-linux-gnu qemu-user'
    [browser]=chromium
    # HTTP servers for the examples, {fmt}, and the oldest supported spdlog and glog.
    [c]='libmicrohttpd-dev libcpp-httplib-dev libfmt-dev pkg-config valgrind libspdlog-dev
        libgoogle-glog-dev strace'
    [clang]='clang-22 libc++-22-dev libc++abi-22-dev'
    [faketime]=libfaketime
    [file-systems]='e2fsprogs xfsprogs btrfs-progs fuse2fs fuse3 bindfs'
    [haproxy]=haproxy
    [image]='skopeo umoci ca-certificates'
    [network]='iproute2 nftables procps curl jq openssl'
    [podman]='podman crun tini python3-yaml gunicorn nodejs'
    [qemu]='qemu-system-x86 qemu-utils mmdebstrap e2fsprogs iproute2 openssl tini python3-yaml'
    [rsyslog]=rsyslog
)

peer=${1:?usage: setup.sh NAME}
here=$(cd "$(dirname "$0")" && pwd)
root=${PEERS_DIR:-$here/../../target/peers}
mkdir -p "$root"
root=$(cd "$root" && pwd)
dir=$root/$peer

fail() {
    echo "cannot install $peer: $*" >&2
    exit 1
}

require() {
    command -v "$1" >/dev/null || fail "$1 is missing; install it first"
}

# tests/support/peers.rs looks for this file.
mark_installed() {
    mkdir -p "$root/$1"
    touch "$root/$1/.installed"
}

# Repeats a command that downloads, because registries have transient failures.
download() {
    local pause
    for pause in 2 10; do
        "$@" && return
        sleep "$pause"
    done
    "$@"
}

apt_install() {
    local package missing=()
    # shellcheck disable=SC2048
    for package in $*; do
        dpkg-query --show --showformat '${Status}' "$package" 2>/dev/null | grep 'ok installed' >/dev/null ||
            missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    [ "$(id -u)" -eq 0 ] || fail "run as root: apt-get install ${missing[*]}"
    require apt-get
    echo "installing on this host: ${missing[*]}"
    download apt-get update -qq
    DEBIAN_FRONTEND=noninteractive download apt-get install -qq --yes --no-install-recommends \
        -o DPkg::Lock::Timeout=300 "${missing[@]}" >/dev/null
}

# Unpacks Debian packages without installing them, so that no service starts.
apt_unpack() {
    [ ! -f "$dir/.installed" ] || return 0
    require apt-get
    mkdir -p "$dir"
    cd "$dir"
    apt-get download -qq "$@" || { download apt-get update -qq && download apt-get download -qq "$@"; }
    for package in *.deb; do dpkg -x "$package" .; done
}

pip_install() {
    require python3
    [ -x "$dir/bin/pip" ] || python3 -m venv "$dir"
    download "$dir/bin/python" -m pip install --quiet --disable-pip-version-check "$@"
}

conda_install() {
    [ ! -f "$dir/.installed" ] || return 0
    require micromamba
    rm -rf "$dir"
    download micromamba create --yes --quiet --prefix "$dir" --override-channels -c conda-forge "$@"
}

# Creates an environment with the Python of .python-version in this directory, for a peer with a
# library that has no wheel for the project's Python. conda-forge supplies it if the host has none.
older_python_environment() {
    local version
    version=$(<"$here/.python-version")
    [ ! -x "$dir/bin/python$version" ] || return 0
    rm -rf "$dir"

    # pyenv offers the version only in the directory of that file.
    if env --chdir "$here" "python$version" -c 'import ensurepip' 2>/dev/null; then
        env --chdir "$here" "python$version" -m venv "$dir"
    else
        conda_install "python=$version" pip
    fi
}

# Copies artifacts (group:name:version) and their dependencies to libs/.
maven_copy() {
    local complete=$dir/libs/.complete-${1##*:} artifact group name version dependencies=
    [ ! -f "$complete" ] || return 0
    require mvn
    for artifact in "$@"; do
        IFS=: read -r group name version <<<"$artifact"
        dependencies+="<dependency><groupId>$group</groupId><artifactId>$name</artifactId>"
        dependencies+="<version>$version</version></dependency>"
    done
    rm -rf "$dir/libs"
    mkdir -p "$dir/libs"
    cat >"$dir/pom.xml" <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.logdrive.tests</groupId><artifactId>$peer</artifactId><version>1</version>
  <dependencies>$dependencies</dependencies>
</project>
POM
    # Maven's local repository is not safe for concurrent use.
    MAVEN_OPTS="-XX:TieredStopAtLevel=1 -Djansi.noreset=true ${MAVEN_OPTS:-}" download flock "$root/lock-maven" \
        mvn --quiet --batch-mode -f "$dir/pom.xml" dependency:copy-dependencies -DoutputDirectory="$dir/libs"
    touch "$complete"
}

kafka() {
    maven_copy org.apache.kafka:{kafka_2.13,kafka-tools}:"$1" org.slf4j:slf4j-simple:1.7.36
}

flume() {
    maven_copy org.apache.flume:flume-ng-node:1.11.0 "${@/%/:1.11.0}"
}

# Describes a module of Elasticsearch: NAME CLASS VERSION.
elasticsearch_module() {
    mkdir -p "$dir/modules/$1"
    printf '%s\n' "name=$1" "classname=$2" description=none version=1 "elasticsearch.version=$3" \
        java.version=25 >"$dir/modules/$1/plugin-descriptor.properties"
}

# Compiles the launcher and the stand-ins for missing modules: VERSION.
elasticsearch_launcher() {
    local services=$dir/classes/META-INF/services
    mkdir -p "$services"
    local compile=(javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "$dir/libs/*")
    "${compile[@]}" -d "$dir" "$here/elasticsearch/ElasticsearchNode.java"
    "${compile[@]}" -d "$dir/classes" "$here/elasticsearch/StandIns.java"
    echo 'StandIns$Features' >"$services/org.elasticsearch.features.FeatureSpecification"

    elasticsearch_module stand-ins StandIns "$1"
    jar cf "$dir/modules/stand-ins/stand-ins.jar" -C "$dir/classes" .
}

# Elastic's distribution for integration tests has the server, HTTP and security: VERSION.
elasticsearch_distribution() {
    [ ! -f "$dir/.installed" ] || return 0
    require mvn
    rm -rf "$dir"
    mkdir -p "$dir"
    cd "$dir"
    download flock "$root/lock-maven" mvn --quiet --batch-mode dependency:copy -DoutputDirectory=. \
        -Dartifact="org.elasticsearch.distribution.integ-test-zip:elasticsearch:$1:zip"
    jar xf "elasticsearch-$1.zip"
    mv "elasticsearch-$1/lib" libs
    mv "elasticsearch-$1/modules" modules
    rm -r "elasticsearch-$1"{,.zip} modules/apm

    # The launcher has the server on the class path, where named Java modules cannot find it.
    sed -i '/^modulename=/d' modules/*/plugin-descriptor.properties
    elasticsearch_launcher "$1"
}

# Version 9 has no such distribution, so this takes the server and HTTP from their jars: VERSION.
elasticsearch_jars() {
    [ ! -f "$dir/.installed" ] || return 0
    rm -rf "$dir"
    maven_copy org.elasticsearch{:elasticsearch,.plugin:transport-netty4}:"$1"
    elasticsearch_module transport-netty4 org.elasticsearch.transport.netty4.Netty4Plugin "$1"
    mv "$dir"/libs/*{netty,ssl-config}* "$dir/modules/transport-netty4"
    elasticsearch_launcher "$1"
}

exec >&2 9>"$root/lock-$peer"
flock 9

case $peer in
system)
    apt_install "${system_packages[@]}"
    for name in "${!system_packages[@]}"; do mark_installed "$name"; done
    ;;
python)
    # lz4, python-snappy and zstandard are kafka-python's codecs; dnslib is a DNS server, and kazoo
    # a ZooKeeper client. lz4 has no wheel for Python 3.15.
    older_python_environment
    pip_install --only-binary :all: confluent-kafka==2.16.2 kafka-python==3.0.13 lz4==4.4.5 \
        python-snappy==0.7.3 zstandard==0.26.0 dnslib==0.9.26 kazoo==2.11.0 \
        opentelemetry-{sdk,exporter-otlp-proto-{http,grpc}}==1.46.2 opentelemetry-instrumentation-logging==0.67b2
    ;;
aws) pip_install 'moto[s3]==5.2.7' flask flask-cors aws-msk-iam-sasl-signer-python==1.0.2 ;;
node)
    require npm
    mkdir -p "$dir"
    [ -d "$dir/node_modules/kafkajs" ] || download npm install --no-audit --no-fund --prefix "$dir" kafkajs@2.2.4
    ;;
oauth)
    require npm
    mkdir -p "$dir"
    [ -d "$dir/node_modules/oidc-provider" ] ||
        download npm install --no-audit --no-fund --ignore-scripts --prefix "$dir" oidc-provider@9.17.0
    ;;
kfake | lumberjack)
    require go
    GOPATH=$root/go GOFLAGS=-modcacherw GOTOOLCHAIN=local \
        download go build -C "$here/$peer" -buildvcs=false -o "$dir/$peer" .
    ;;
rust-cross)
    # The standard libraries for macOS and Windows, and the compiler that built them.
    conda_install --no-deps rust{,-std-{"$(uname -m)"-unknown-linux-gnu,aarch64-apple-darwin,x86_64-pc-windows-msvc}}=1.96.0
    ;;
zig) pip_install ziglang==0.13.0 cargo-zigbuild==0.24.1 ;;
rust-source)
    # The minimum version, and the standard library's source for targets of which conda-forge has no build.
    conda_install --no-deps rust{,-src,-std-"$(uname -m)"-unknown-linux-gnu}=1.96.0
    ;;
cpp-loggers)
    # The newest supported versions. Debian 12 has no Quill, and its Abseil predates absl/log.
    conda_install spdlog=1.17.0 glog=0.7.1 libabseil=20260526.0 quill=7.3.0
    ;;
cpp-senders) conda_install spdlog=1.17.0 librdkafka=2.14.1 libopentelemetry-cpp=1.27.0 ;;
java-senders)
    maven_copy ch.qos.logback:logback-classic:1.6.10 net.logstash.logback:logstash-logback-encoder:9.0 \
        org.apache.logging.log4j:log4j-{core,layout-template-json}:2.26.1 com.lmax:disruptor:4.0.0 \
        org.apache.kafka:kafka-clients:4.4.0 com.github.danielwegener:logback-kafka-appender:0.2.0-RC2 \
        io.opentelemetry:opentelemetry-{sdk-extension-autoconfigure,exporter-otlp}:1.69.1 \
        io.opentelemetry.instrumentation:opentelemetry-logback-appender-1.0:2.34.0-alpha
    ;;
old-glibc) conda_install gcc_impl_linux-64=16.2.0 sysroot_linux-64=2.28 ;;
clang-newest) conda_install clangxx=23.1.3 ;;
victorialogs)
    # Neither Debian nor conda-forge has a package.
    require go
    CGO_ENABLED=0 GOPATH=$root/go GOFLAGS=-modcacherw GOTOOLCHAIN=local \
        download go build -C "$here/$peer" -buildvcs=false -o "$dir/$peer" \
        github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs
    ;;
collector)
    require go
    GOPATH=$root/go GOFLAGS=-modcacherw GOTOOLCHAIN=local \
        download go build -C "$here/../../benches/collector" -buildvcs=false -o "$dir/$peer" .
    ;;
chdb)
    # ClickHouse's own build of its engine. Debian's server is from 2018, and conda-forge has none.
    # The dependencies only serve data frames.
    pip_install --no-deps chdb-core==26.12.0
    ;;
kubernetes) conda_install kubernetes-{server,client}=1.34.3 etcd=3.4.16 kubernetes-helm=4.2.0 ;;
coredns) conda_install coredns=1.8.4 ;;
kubelet-node)
    # The root file system of the node that .ci/kubelet boots. With tiny-initramfs, the kernel's
    # package needs no larger generator.
    if [ ! -f "$dir/.installed" ]; then
        require mmdebstrap
        rm -rf "$dir"
        mkdir "$dir"
        mmdebstrap --quiet --variant=essential --dpkgopt='path-exclude=/usr/share/doc/*' \
            --include=linux-image-cloud-amd64,tiny-initramfs,kmod,mount,iproute2,busybox-static,tini \
            --include=containerd,runc,containernetworking-plugins,iptables bookworm "$dir/root"
    fi
    ;;
redis) conda_install redis-server=8.8.0 ;;
python-programs)
    # With redis-py 8.2, an RQ worker can wait a minute for its subscriber thread when it exits.
    pip_install rq==3.1.0 redis==6.4.0 scrapy==2.20.0
    ;;
# actionlint checks the scripts in a workflow only if it finds shellcheck.
actionlint) conda_install actionlint=1.7.12 shellcheck=0.11.0 ;;
mdbook) conda_install mdbook=0.5.2 ;;
nextest) conda_install cargo-nextest=0.9.132 ;;
tinyproxy) apt_unpack tinyproxy-bin ;;
kafka-3.9) kafka 3.9.2 ;;
kafka-4) kafka 4.4.0 ;;
rolling) maven_copy ch.qos.logback:logback-classic:1.6.10 org.apache.logging.log4j:log4j-core:2.26.1 ;;
flume) flume org.apache.flume.flume-ng-channels:flume-file-channel ;;
flume-http) flume org.apache.flume.flume-ng-sinks:flume-http-sink ;;
flume-tail) flume org.apache.flume.flume-ng-{sources:flume-taildir-source,sinks:flume-ng-kafka-sink} ;;
flume-kafka)
    maven_copy org.apache.flume{:flume-ng-node,.flume-ng-{sources:flume-kafka-source,sinks:flume-ng-kafka-sink}}:1.11.0 \
        org.slf4j:slf4j-simple:1.7.36
    ;;
opensearch)
    maven_copy org.opensearch:opensearch:3.10.1 org.opensearch.plugin:transport-netty4-client:3.10.1 \
        org.apache.logging.log4j:log4j-core:2.26.1
    ;;
flume-scribe)
    pip_install facebook-scribe-py3==0.1.1
    maven_copy org.apache.flume{:flume-ng-node,.flume-ng-sources:flume-scribe-source}:1.11.0 \
        org.apache.flume.flume-ng-{sinks:flume-ng-kafka-sink,channels:flume-file-channel}:1.11.0 \
        org.slf4j:slf4j-simple:1.7.36
    ;;
storm)
    maven_copy org.apache.storm:storm-{server,kafka-client}:2.8.3 org.apache.kafka:kafka-clients:3.9.2 \
        org.slf4j:slf4j-api:2.0.20
    ;;
elasticsearch-8) elasticsearch_distribution 8.19.21 ;;
elasticsearch-9) elasticsearch_jars 9.5.6 ;;
solr) maven_copy org.apache.solr:solr-test-framework:9.10.1 ;;
spark)
    pip_install pyspark==4.3.0
    maven_copy org.apache.spark:spark-sql-kafka-0-10_2.13:4.3.0
    ;;
hdfs)
    # The mini cluster uses JUnit, Mockito and Log4j 1 without declaring them.
    maven_copy org.apache.hadoop:hadoop-client-{minicluster,api,runtime}:3.5.0 junit:junit:4.13.2 \
        org.mockito:mockito-core:2.28.2 ch.qos.reload4j:reload4j:1.2.22
    ;;
journal)
    # systemd-journal-remote writes journal files without the daemon.
    require journalctl
    apt_unpack systemd-journal-remote libmicrohttpd12 libsystemd-shared
    ;;
nginx | prometheus) apt_unpack "$peer" ;;
krb5)
    apt_unpack krb5-{kdc,admin-server,user} libkadm5{clnt,srv}-mit12 libkdb5-10 libgssrpc4 libss2 \
        libverto1 libverto-libev1 libev4 libkrb5-3 libkrb5support0 libk5crypto3 libgssapi-krb5-2
    ;;
logrotate) apt_unpack logrotate libpopt0 ;;
rsyslog-daemon) apt_unpack rsyslog libestr0 libfastjson4 ;;
rsyslog-elasticsearch) apt_unpack "$peer" libcurl3-gnutls ;;
rsyslog-kafka) apt_unpack "$peer" librdkafka1 libyajl2 ;;
rsyslog-relp) apt_unpack "$peer" librelp0 ;;
syslog-ng) apt_unpack syslog-ng-core libglib2.0-0 libivykis0 libjson-c5 libnet1 libpcre3 libwrap0 libnsl2 ;;
*)
    [ -n "${system_packages[$peer]:-}" ] || fail "unknown name; see $0"
    apt_install "${system_packages[$peer]}"
    ;;
esac
mark_installed "$peer"
