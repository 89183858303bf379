#!/usr/bin/env bash
# A program and the access log beside it in one index, and a query that finds all about one order.
#
#   examples/integrations/elasticsearch/run.sh [HOST:PORT]
#
# Without an address it installs OpenSearch under target/peers (or $PEERS_DIR), once, and starts it;
# that needs java and mvn. Builds logdrive unless $LOGDRIVE and $ORDERS name the binaries.
set -euo pipefail

cd "$(dirname "$0")/../../.."
dir=$(mktemp -d)
started=()
trap 'kill "${started[@]}" 2> /dev/null || true; wait || true; rm -rf "$dir"' EXIT
if [ -z "${LOGDRIVE:-}" ]; then
    cargo build --release -p logdrive-cli -p logdrive --bin logdrive --example orders
    LOGDRIVE=${CARGO_TARGET_DIR:-target}/release/logdrive
    ORDERS=${CARGO_TARGET_DIR:-target}/release/examples/orders
fi
address=${1:-}
if [ -z "$address" ]; then
    tests/peers/setup.sh opensearch
    address=127.0.0.1:9200
    mkdir "$dir/node"
    java -Xmx512m -cp "${PEERS_DIR:-target/peers}/opensearch/libs/*" tests/peers/OpenSearchNode.java \
        127.0.0.1 9200 "$dir/node" > "$dir/node.log" 2>&1 &
    started+=($!)
fi
until curl --silent --fail "http://$address/" > /dev/null; do sleep 0.5; done
curl --silent --show-error --fail --request PUT "http://$address/_index_template/shop" \
    --header 'Content-Type: application/json' --data @examples/integrations/elasticsearch/index-template.json > /dev/null

url="elasticsearch://$address/shop"
log=$dir/access.log
touch "$log"
"$LOGDRIVE" sidecar --to "$url" --tail "$log" --spool "$dir/spool" &
started+=($!)
for order in 4711 4712; do
    echo "10.0.3.7 - - \"POST /orders/$order HTTP/1.1\" 201" >> "$log"
done
"$ORDERS" "$url" 4711 4712

echo "all about order 4712:"
find="http://$address/shop/_search?q=order:4712+OR+message:4712&sort=@timestamp&filter_path=hits.hits._source"
for _ in $(seq 60); do
    curl --silent --request POST "http://$address/shop/_refresh" > /dev/null
    curl --silent "$find" > "$dir/found"
    [ "$(grep -o '"message"' "$dir/found" | wc -l)" = 3 ] && break
    sleep 1
done
sed 's/{"_source"/\n&/g' "$dir/found"
echo
[ "$(grep -o '"message"' "$dir/found" | wc -l)" = 3 ]
