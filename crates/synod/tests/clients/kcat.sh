#!/usr/bin/env bash
# kcat. partitions/kafka_clients/mod.rs describes the arguments and the output.
# It has no admin calls, so its topics are created on first use, with one partition each.
set -Eeuo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
trap 'kill -KILL $(jobs -p) 2>/dev/null || true' EXIT
# A recent connection attempt delays the next by half this backoff.
kcat=(kcat -b "$1" -m 30 -X reconnect.backoff.ms=20 -X reconnect.backoff.max.ms=500)
stop=$2
cd "$(dirname "$stop")"
member=("${kcat[@]}" -u -X auto.offset.reset=earliest -X heartbeat.interval.ms=200)

produce() { "${kcat[@]}" -P -X enable.idempotence=true -t "$@"; }
consume() { "${kcat[@]}" -C -q -e -X fetch.wait.max.ms=20 -X check.crcs=true -t "$@"; }
same() { [ "$1" = "$2" ] || { diff <(echo "$1") <(echo "$2") | head >&2 && false; }; }
holds() { [ "$(consume "$1")" = "$2" ]; }
eventually() {
    local deadline=$((SECONDS + 50))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2 && exit 1; }
        sleep 0.1
    done
}

echo 1 | produce in
# Without a connection to each, restarted brokers still count as down, and kcat exits once all do.
"${member[@]}" -X enable.sparse.connections=false -q -G reader in >seen &
reader=$! last=1
until [ -e "$stop" ]; do
    seq $((last + 1)) $((last + 100)) | produce in -X batch.num.messages=5
    seq $((last + 1)) $((last + 100)) | produce out -X transactional.id=copy
    last=$((last + 100))
    eventually grep -qx $last seen
    echo round
done
kill $reader
same "$(consume in)" "$(seq $last)"
same "$(sort -nu seen)" "$(seq $last)"
eventually holds out "$(seq 2 $last)"
echo passed pipeline

records=$(seq -f '%g:a value that compresses well' 200)
for codec in none gzip snappy lz4 zstd; do
    produce $codec -K: -z $codec -H a=1 -H a=2 -d msg <<<"$records" 2>log
    # librdkafka silently stops compressing if it misses certain API versions.
    grep -q "Produce MessageSet.*, ${codec/none/uncompressed})" log
    same "$(consume $codec -f '%k:%s %h\n')" "$(sed 's/$/ a=1,a=2/' <<<"$records")"
done
same "$(consume zstd -o -2 -f '%o ')" "198 199 "
now=$(date +%s%3N)
echo key: | produce zstd -K: -Z -X enable.idempotence=false -X acks=1
same "$("${kcat[@]}" -Q -t "zstd:0:$now")" "zstd [0] offset 200"
same "$(consume zstd -o 200 -f '%k %S')" "key -1"
grep -q 'topic "gzip" with 1 partitions' <<<"$("${kcat[@]}" -L)"
echo passed records

join() { exec "${member[@]}" -X partition.assignment.strategy=roundrobin "${@:2}" -G shared left right >"$1" 2>"$1.log"; }
owns_one() { grep rebalanced "$1.log" | tail -n 1 | grep -qE 'assigned: \w+ \[0\]$'; }
produce_both() { echo "$1" | produce left && echo "$1" | produce right; }
produce_both 1
join a &
a=$!
join b -X group.instance.id=b &
b=$!
eventually owns_one a
eventually owns_one b
produce_both 2
eventually grep -qx 2 a
eventually grep -qx 2 b
rebalances=$(grep -c rebalanced a.log)
kill $b
wait $b
join c -X group.instance.id=b &
produce_both 3
eventually grep -qx 3 c
# The static member resumes at its committed offset, and the other one notices nothing.
same "$(cat c)" 3
same "$(grep -c rebalanced a.log)" "$rebalances"
kill $a $!
echo passed groups

is_written() { grep -q "$1" <<<"$(consume ledger -X isolation.level=read_uncommitted)"; }
# Leaves a transaction open until descriptor 3 is closed.
begin() {
    mkfifo "$1"
    "${kcat[@]}" -P -t ledger -X transactional.id=ledger <"$1" 2>"$1.log" &
    exec 3>"$1"
    # kcat reads whole KiB, and exits without aborting if a signal finds it with input left.
    seq -f "$1 %04g" 1024 >&3
    eventually is_written "$1 1024"
}
echo first | produce ledger -X transactional.id=ledger
begin aborted
kill $!
exec 3>&-
wait $! || true
grep -q 'Aborting transaction' aborted.log
begin fenced
same "$(consume ledger)" first
echo second | produce ledger -X transactional.id=ledger
exec 3>&-
if wait $!; then false; fi
grep -qiE 'fenced|old epoch' fenced.log
eventually holds ledger $'first\nsecond'
echo passed transactions
echo all held
