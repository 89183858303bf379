#!/usr/bin/env bash
# Prints all documents of a Solr collection as JSON lines. Further arguments go to curl.
#
#   examples/integrations/solr/export.sh solr:8983/solr/shop | logdrive verify -
#   examples/integrations/solr/export.sh solr:8983/solr/shop --netrc -d fq=service.name:shop
#
# Solr's own /export cannot return text fields, so this reads pages with a cursor.
set -euo pipefail

collection=${1:?usage: export.sh HOST:PORT/solr/COLLECTION [CURL_OPTION...]}
shift

# An unfinished line tells the reader that the export is cut off, and not that records are missing.
trap 'printf "{"' ERR

cursor='*'
previous=
while [ "$cursor" != "$previous" ]; do
    # In the order of time, documents that arrive meanwhile come last.
    page=$(curl -fsS "$collection/select" "$@" -d 'q=*:*' -d rows=5000 \
        --data-urlencode 'sort=@timestamp asc,id asc' --data-urlencode "cursorMark=$cursor")
    jq -c '.response.docs[]' <<<"$page"

    previous=$cursor
    cursor=$(jq -er .nextCursorMark <<<"$page")
done
