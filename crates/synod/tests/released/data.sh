# shellcheck shell=bash
# Sourced by `make`: the data beyond plain keys, and the requests that read and change it.
# `make` defines $synod, $client, $redis_port and $kafka.

# Prints a Redis command and its reply as one line of JSON. Of an error, only the code is recorded.
redis() {
    local reply
    reply=$(redis-cli -2 --json -p "$redis_port" -n "${db:-0}" "$@")
    [[ $reply != error:* ]] || reply=$(jq -c '{error: split(" ")[0]}' <<<"${reply#error:}")
    jq -cn --argjson db "${db:-0}" --argjson reply "$reply" \
        '{request: {redis: $ARGS.positional, $db}, $reply}' --args -- "$@"
}

# http METHOD PATH [BODY [FILTER]]: the same for an HTTP request. The jq filter selects the fields
# to record, which must be neither messages for people nor dependent on the time.
http() {
    curl -sS --fail-with-body -X "$1" --data-raw "${3:-}" "http://$client$2" |
        jq -c --arg method "$1" --arg path "$2" --arg body "${3:-}" \
            "{request: {\$method, \$path, \$body}, reply: (${4:-.})}"
}

# output FILTER COMMAND..: the same for a command that prints lines of JSON.
output() {
    local reply
    reply=$("$synod" "${@:2}" | jq -cs "map($1)")
    jq -cn --argjson reply "$reply" '{request: {output: $ARGS.positional}, $reply}' --args -- "${@:2}"
}

# stored_file PATH: the same for a file, of which it records how often each line occurs.
stored_file() {
    "$synod" files get "$1" - |
        jq -cRn --arg file "$1" '{request: {$file}, reply: ([inputs] | group_by(.) | map([.[0], length]))}'
}

fill_data() {
    fill_tables
    fill_redis
    fill_topics
    fill_files
    "$synod" counter add visitors 42
    "$synod" id next
    "$synod" tasks submit mails ann@example.org --id first
    "$synod" tasks submit mails bob@example.org --id later --delay 876000h
    "$synod" tasks submit mails cleo@example.org --id dependent --after first
    "$synod" services register web 127.0.0.1:9 --id web-1 --tag v2 --zone a --meta team=shop
    fill_routes
    http PUT '/v1/kv/config/color?flags=7' blue
    "$synod" alerts rules add no leader
    http POST /v3/auth/user/add '{"name":"ann","password":"secret"}'
    http POST /v3/auth/role/add '{"name":"reader"}'
    http POST /v3/auth/role/grant \
        '{"name":"reader","perm":{"key":"a2V5Lw==","range_end":"a2V5MA=="}}'
    http POST /v3/auth/user/grant '{"user":"ann","role":"reader"}'
    redis acl setuser bob on '>hunter2' '~cart:*' +@all
    fill_format4
    fill_format5
}

fill_tables() {
    "$synod" table create users --by range
    "$synod" table create orders --by modulo --partitions 3
    "$synod" table create carts --partitions 2 --consensus paxos
    for table in users orders carts; do
        seq 100 | jq -c --arg table $table '{key: "\(.)", value: "\($table) \(.)"}' >rows.jsonl
        "$synod" table import $table rows.jsonl
        "$synod" table del $table 7
    done
    "$synod" table split users 50
    http POST /synod/v1/tables/users/txn '{"write":[{"put":1,"value":"a"},{"put":99,"value":"b"}]}'
}

# Small and large collections are stored differently, so there is one of each.
fill_redis() {
    "$synod" table create redis --slots 4
    {
        for i in $(seq 600); do
            printf '%s\n' "rpush list v$i" "zadd zset $i.5 m$i" "hset hash f$i v$i" "sadd set m$i"
        done
        for i in $(seq 100); do echo "set string:$i v$i"; done
        cat <<'END'
rpush small:list a b c
zadd small:zset 1 a 2 b
hset small:hash a 1
sadd small:set 1 2 3
del string:7
incrby number 41
set expiring v pxat 4102444800000
setbit bits 100000 1
pfadd hll a b c
geoadd geo 13.36 38.11 palermo
hpexpireat hash 4102444800000 fields 1 f1
xadd stream 1-1 a 1
xadd stream 2-1 b 2
xgroup create stream g 0
xreadgroup group g c count 1 streams stream >
set fenced v fence 9
function load "#!lua name=lib\nredis.register_function('one', function() return 1 end)"
config set stream-node-max-entries 50
select 3
set other db
END
    } | redis-cli -2 --json -p "$redis_port" >replies
    if grep '^error:' replies >&2; then exit 1; fi
    # This value takes several log entries.
    repeat 12000000 abcdef | redis-cli -p "$redis_port" -x set huge
    "$synod" site init paris --prefix cart:
    redis incrby cart:count 7
    redis hset cart:1 apples 2
}

fill_topics() {
    "$synod" topics create orders --partitions 3 --retention forever
    "$synod" topics create prices --partitions 1 --retention forever --config cleanup.policy=compact
    for codec in none gzip snappy lz4 zstd; do
        seq 30 | sed "s/.*/k&:$codec &/" |
            kcat -b "$kafka" -P -t orders -K: -z $codec -H origin=shop -X enable.idempotence=true
    done
    seq 20 | sed 's/.*/k&:&/' | kcat -b "$kafka" -P -t prices -K: -X transactional.id=pricing -m 30
    kcat -b "$kafka" -G billing -X auto.offset.reset=earliest -e -q orders
}

fill_files() {
    echo hello | "$synod" files put - 'notes/名字 1.txt'
    "$synod" files put - notes/empty </dev/null
    repeat 2500000 'a line of a file of three chunks' | "$synod" files put - large/lines.txt
}

fill_routes() {
    printf '%s\n' '[[route]]' 'name = "site"' 'host = "shop.example.com"' 'service = "web"' \
        'rate_limit = { requests = 100, per = "1s" }' \
        '[[route]]' 'name = "moved"' 'host = "old.example.com"' 'allow_clients = ["127.0.0.0/8"]' \
        'redirect = { to = "https://shop.example.com/", status = 301 }' \
        '[[route]]' 'name = "admin"' 'host = "admin.example.com"' 'service = "web"' \
        'forward_auth = { addresses = ["127.0.0.1:9"], path = "/auth", login = "/start" }' >routes.toml
    "$synod" gateway apply routes.toml
}

# repeat BYTES LINE
repeat() {
    head -c "$1" < <(yes "$2")
}

# Requests that change nothing.
read_data() {
    local record='with_entries(select(.key | startswith("timestamp") | not))'
    for table in users orders carts; do
        http GET "/synod/v1/tables/$table" '' '{name, scheme}'
        http GET "/synod/v1/tables/$table/rows?limit=1000"
        http GET "/synod/v1/tables/$table/rows/42"
        http GET "/synod/v1/tables/$table/locate/77" '' '{partition}'
    done
    read_redis
    for partition in 0 1 2; do
        output "$record" topics consume orders --partition $partition --json
    done
    output "$record" topics consume prices --json
    output . topics groups billing --json
    for path in 'notes/名字 1.txt' notes/empty large/lines.txt; do stored_file "$path"; done
    http GET '/synod/v1/files/?recursive=true' '' '{files: .files | map({path, bytes})}'
    http GET /synod/v1/counters/visitors
    http GET /synod/v1/tasks/mails '' '{ready, later, waiting, running, dead}'
    http GET /v1/catalog/service/web '' 'map({ServiceID, ServicePort, ServiceTags, ServiceMeta})'
    http GET '/v1/kv/config?recurse' '' 'map({Key, Value, Flags})'
    http GET /alerts '' '{rules: .rules | map({name, rule})}'
    http POST /v3/auth/user/list '{}' '{users}'
    http POST /v3/auth/user/get '{"name":"ann"}' '{roles}'
    http POST /v3/auth/role/get '{"role":"reader"}' '{perm}'
    http POST /v3/auth/role/get '{"role":"redis:bob"}' '{perm}'
    redis auth ann secret
    redis auth ann wrong
    redis auth bob hunter2
    read_format4
    read_format5
}

read_redis() {
    for prefix in '' small:; do
        redis lrange "${prefix}list" 0 -1
        redis zrange "${prefix}zset" 0 -1 withscores
        redis sort_ro "${prefix}set" alpha
        redis hlen "${prefix}hash"
    done
    # shellcheck disable=SC2046
    {
        redis hmget hash $(seq -f f%g 601)
        redis mget $(seq -f string:%g 100)
    }
    redis hmget small:hash a b
    redis dbsize
    redis get number
    redis pexpiretime expiring
    redis bitpos bits 1
    redis pfcount hll
    redis geohash geo palermo catania
    redis hpexpiretime hash fields 1 f1
    redis xrange stream - +
    redis xpending stream g
    redis set fenced stale fence 8
    redis fcall one 0
    redis config get stream-node-max-entries
    db=3 redis get other
    redis strlen huge
    redis getrange huge 11000000 11000020
    redis get cart:count
    redis hmget cart:1 apples pears
}

# Changes to every kind of stored object.
write_data() {
    local writes='[{"put":42,"value":"new"},{"put":101,"value":"new"},{"delete":77}]'
    for table in users orders carts; do
        http POST "/synod/v1/tables/$table/txn" "{\"get\":[42],\"write\":$writes}"
    done
    http POST /synod/v1/tables/users/split '{"at":75}' '{name}'
    for prefix in '' small:; do
        redis lpop "${prefix}list"
        redis rpush "${prefix}list" new
        redis zadd "${prefix}zset" 1.75 new
        redis sadd "${prefix}set" new
    done
    redis hset hash f2 new f601 new
    redis hset small:hash b new
    redis mset string:1 new string:2 new string:3 new string:4 new
    redis incr number
    redis pexpireat expiring 4102444801000
    redis setbit bits 5 1
    redis pfadd hll d
    redis geoadd geo 15.08 37.50 catania
    redis xadd stream 3-1 c 3
    redis xreadgroup group g c count 1 streams stream '>'
    redis xack stream g 1-1
    redis set fenced new fence 10
    db=3 redis append other new
    redis setrange huge 11000005 new
    redis incr cart:count
    redis hset cart:1 pears 3
    input=new cli topics produce orders --partition 1
    input=new cli files put - notes/empty
    input=new cli files put - notes/new
    http POST /synod/v1/counters/visitors '{"add":1}'
    http POST /synod/v1/tasks/mails/take '{"seconds":3600}' '{id, payload, attempt}'
    http POST /synod/v1/tasks/mails '{"id":"new","payload":"dan@example.org"}'
    cli services register web 127.0.0.1:10 --id web-2
    http PUT '/v1/kv/config/color?flags=8' green
    cli alerts rules add member down --name new
    http POST /v3/auth/user/add '{"name":"cleo","password":"secret"}' '{}'
    http POST /v3/auth/user/grant '{"user":"ann","role":"redis:bob"}' '{}'
    write_format4
    write_format5
}

# Prints a command that must succeed on $input. Its output is for people, and is not recorded.
cli() {
    printf %s "${input:-}" | "$synod" "$@" >/dev/null
    jq -cn --arg input "${input:-}" '{request: {synod: $ARGS.positional, $input}, reply: null}' --args -- "$@"
}
