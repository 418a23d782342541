# shellcheck shell=bash
# Sourced by `make`: what format 5 added to the data and requests of data.sh.

century=$((100 * 365 * 86400))
script="return redis.call('hget', KEYS[1], 'page')"

fill_format5() {
    fill_expiring_rows
    fill_task_options
    fill_bucket_settings
    fill_redis_additions
    echo old | "$synod" users create dan --new-password-stdin
    echo new | "$synod" users alter dan --new-password-stdin --keep-old-password
    echo imported-secret | "$synod" access-keys import ann imported-key
    "$synod" mesh grant web --role web-proxy --rules
    "$synod" roles grant web-proxy write new-files dumps
    "$synod" roles grant web-proxy readwrite jobs shop
    "$synod" roles grant web-proxy read gateway-secret token
}

fill_expiring_rows() {
    "$synod" tables create holds
    "$synod" topics create hold-changes --partitions 1
    "$synod" feeds create holds --table holds --topic hold-changes --schema
    http PUT "$api/tables/holds/rows/seat-1?format=json" "{\"value\":{\"name\":\"ann\"},\"ttl_seconds\":$century}"
    http PUT "$api/tables/holds/rows/seat-2?format=json" '{"value":{"name":"bob"}}'
    http PUT "$api/tables/holds/rows/seat-3?format=json" '{"value":{"name":"cleo"},"ttl_seconds":0.001}'
    eventually '.records | length == 4' changes_with_schema hold-changes
    # An undeleted table keeps its deletion mark. Those that stay deleted are in deployments.sh.
    "$synod" tables create undeleted
    "$synod" tables put undeleted a 1
    "$synod" tables delete undeleted
    "$synod" tables undelete undeleted
}

changes_with_schema() {
    http POST "$api/topics/$1/consume?format=json" '' \
        '{records: .records | map({offset, key, value: (.value | {schema, payload: (.payload | {op, before, after})})})}'
}

# The durations have fractions, because jq would record `30.0` as the integer `30`.
fill_task_options() {
    local task
    "$synod" tasks submit letters ann --id limited --time-limit 30500ms --delay 876000h
    schedule Europe/Berlin
    http POST $api/tasks/letters '{"id":"answered","payload":"bob"}'
    task=$(http POST $api/tasks/letters/take '{"wait":30}' | jq .reply)
    http PUT $api/tasks/letters/answered "$(jq -c '{lease, result: "sent"}' <<<"$task")"
    # A step finishes its task, and enqueues one with an ID and a time limit.
    http POST $api/tasks/letters '{"id":"step","payload":"cleo"}'
    task=$(http POST $api/tasks/letters/take '{"wait":30}' | jq .reply)
    http POST $api/txn "$(jq -c '{request_id: "step", write: [{table: "undeleted", add: "letters", amount: 1}],
        finish: {queue: "letters", id, attempt, due_ms, result: "counted"},
        enqueue: [{queue: "letters", id: "next", payload: "dan", timeout_seconds: 600.5}]}' <<<"$task")"
    eventually '.state == "succeeded"' task letters step
    eventually '.ready == 1' tasks letters ready
}

# schedule TIME_ZONE: its only run is in 2099.
schedule() {
    http PUT $api/schedules/letters/zoned "$(jq -cn --arg time_zone "$1" \
        '{cron: "0 30 2 1 1 * 2099", $time_zone, payload: "all", timeout_seconds: 60.5, backoff_seconds: 1.5}')"
}

# task QUEUE ID
task() {
    http GET "$api/tasks/$1/$2" '' '{state, payload, timeout_seconds, result} | del(.[] | nulls)'
}

# public_policy BUCKET: lets everybody read the objects under `public/`.
public_policy() {
    jq -cn --arg resource "arn:aws:s3:::$1/public/*" \
        '{Statement: [{Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: $resource}]}'
}

fill_bucket_settings() {
    s3_send PUT /site </dev/null
    s3_send PUT /owned '' x-amz-object-ownership:BucketOwnerEnforced </dev/null
    printf logo | s3_send PUT /site/public/logo.png image/png x-amz-tagging:kind=logo
    printf shared | s3_send PUT /site/shared text/plain x-amz-acl:public-read
    printf tab | s3_send PUT /site/a%09b
    printf draft | s3_send PUT /site/drafts/1
    public_policy site | s3_send PUT '/site?policy'
    tags team web | s3_send PUT '/site?tagging'
    printf %s '<LifecycleConfiguration><Rule><ID>drafts</ID><Status>Enabled</Status>' \
        '<Filter><Prefix>drafts/</Prefix></Filter><Expiration><Days>36500</Days></Expiration></Rule>' \
        '</LifecycleConfiguration>' | s3_send PUT '/site?lifecycle'
}

# tags KEY VALUE
tags() {
    printf '<Tagging><TagSet><Tag><Key>%s</Key><Value>%s</Value></Tag></TagSet></Tagging>' "$1" "$2"
}

fill_redis_additions() {
    redis-cli -2 --json -p "$redis_port" >replies <<END
hsetex visit exat 4102444800 fields 1 page home
hset visit user ann
eval "$script" 1 visit
xadd released 1-1 a 1
xgroup create released g 0
xreadgroup group g c streams released >
xnack released g fail ids 1 1-1
config set rdb-dialect valkey
acl setuser shop on >shop-secret ~cart:* &orders db=0 +@all -@dangerous "(%R~price:* +get)"
END
    if grep '^error:' replies >&2; then exit 1; fi
}

read_format5() {
    http GET "$api/tables/holds/rows?format=json&reverse=true"
    http GET "$api/tables/undeleted/rows"
    changes_with_schema hold-changes
    http GET $api/feeds/holds '' '{feeds: .feeds | map({schema})}'
    for id in limited answered step next; do task letters $id; done
    http GET $api/schedules/letters
    for path in /site/{public/logo.png{,?tagging},shared{,?acl},a%09b,drafts/1} /site?{policy,tagging,lifecycle} \
        '/owned?ownershipControls'; do
        s3 GET "$path"
    done
    redis hexpiretime visit fields 2 page user
    redis evalsha "$(printf %s "$script" | sha1sum | cut -c-40)" 1 visit
    redis xpending released g
    redis config get rdb-dialect
    redis acl getuser shop
    redis acl dryrun shop get price:1
    redis auth shop shop-secret
    for password in old new; do redis auth dan $password; done
    http GET $api/passwords
    http GET $api/access-keys '' \
        '{keys: {"$includes": .keys | map(select(.access_key_id == "imported-key") | {access_key_id, user})}}'
    http POST /v3/auth/role/get '{"role":"web-proxy"}' '{perm}'
}

write_format5() {
    http PUT "$api/tables/holds/rows/seat-1?format=json" '{"value":{"name":"dan"},"ttl_seconds":0.001}'
    eventually '.records | length == 6' changes_with_schema hold-changes
    http PUT $api/tables/undeleted/rows/b '{"value":"2"}'
    http POST $api/tasks/letters '{"id":"limited","payload":"again"}'
    http DELETE $api/tasks/letters/next
    http POST $api/tasks/letters '{"id":"next","payload":"eve","timeout_seconds":5.5}'
    schedule Asia/Tokyo
    s3 PUT '/site/public/logo.png?tagging' "$(tags kind icon)"
    s3 PUT /site/shared private
    redis hsetex visit exat 4102444801 fields 1 page cart
    redis xclaim released g other 0 1-1 justid
    redis acl setuser shop '~order:*'
    cli users alter dan --drop-old-password
}
