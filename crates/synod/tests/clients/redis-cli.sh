# redis-cli as scripts use it: commands, a transaction, a script, mass insertion and a scan.
# How it is called is in redis_clients.rs.
set -euo pipefail
port=$1 stop=$4

cli() { redis-cli -h 127.0.0.1 -p "$port" "$@"; }

expect() {
    [ "$2" = "$3" ] || { echo "$1: expected '$2', came '$3'" >&2; exit 1; }
}

expect "a ping" PONG "$(cli ping)"
expect "a value from a pipe" OK "$(printf 'two words' | cli -x set cli:text)"
expect "that value" "two words" "$(cli get cli:text)"
expect "another database" 0 "$(cli -n 3 exists cli:text)"
expect "a wrong type" WRONGTYPE "$(cli lpush cli:text x | cut -d' ' -f1)"
expect "a hash" 1 "$(cli hset cli:user name ann)"
expect "a map of RESP3" '{"name":"ann"}' "$(cli -3 --json hgetall cli:user)"

n=0
until [ -e "$stop" ]; do
    n=$((n + 1))
    expect "a counter" "$(seq $((5 * n - 4)) $((5 * n)))" "$(cli -r 5 incr cli:count)"
    expect "a transaction" "OK QUEUED QUEUED $n OK" \
        "$(printf '%s\n' multi "rpush cli:list $n" "set cli:key:$n x ex 3600" exec | cli | xargs)"
    expect "a script" $((2 * n)) "$(cli eval "return redis.call('incrby', KEYS[1], ARGV[1])" 1 cli:even 2)"
    expect "mass insertion" "errors: 0, replies: 20" \
        "$(printf 'RPUSH cli:mass %s\r\n' {1..20} | cli --pipe --pipe-timeout 60 | tail -n 1)"
    printf 'round '
    sleep 0.1
done

expect "the list" "$(seq "$n")" "$(cli lrange cli:list 0 -1)"
expect "what was inserted" $((20 * n)) "$(cli llen cli:mass)"
expect "a scan" "$n" "$(cli --scan --pattern 'cli:key:*' | sort -u | wc -l)"
echo "all held"
