# shellcheck shell=bash
# Sourced by `make`: what format 4 added to the data and requests of data.sh. `make` defines $s3.

api=/synod/v1
trace=00-0123456789abcdef0123456789abcdef-0123456789abcdef-01

# presign METHOD PATH [CONTENT_TYPE [AMZ_HEADER]]: prints the path with a signature of version 2, which
# names no host and can last until 2100.
presign() {
    local expires=4102444800 separator='?' signature
    [[ $2 != *\?* ]] || separator='&'
    signature=$(printf '%s\n\n%s\n%s\n%s%s' "$1" "${3:-}" $expires "${4:+$4$'\n'}" "$2" |
        openssl dgst -sha1 -hmac "${key_secret:-any}" -binary | base64 | jq -Rr @uri)
    echo "$2${separator}AWSAccessKeyId=${key_id:-any}&Expires=$expires&Signature=$signature"
}

# s3_send METHOD PATH [CONTENT_TYPE [AMZ_HEADER]]: sends standard input, and prints the whole response.
s3_send() {
    curl -sSi --fail-with-body -X "$1" -H "Content-Type:${3:-}" ${4:+-H "$4"} --data-binary @- \
        "http://$s3$(presign "$@")" | tr -d '\r'
}

# s3 METHOD PATH [BODY]: prints a request for the bytes in $range, and the stored headers and the body of
# its reply, as one line of JSON. The request is signed unless $is_anonymous is set.
s3() {
    local path
    if [ "${is_anonymous:-}" ]; then path=$2; else path=$(presign "$1" "$2"); fi
    curl -sSf -X "$1" -H Content-Type: ${range:+-H "Range: $range"} --data-raw "${3:-}" -o body \
        -w '%{header_json}' "http://$s3$path" >headers
    jq -cS --arg method "$1" --arg s3 "$path" --arg body "${3:-}" --arg range "${range:-}" --rawfile text body '
        with_entries(select(.key | test("^(etag|content-type|content-range|x-amz-meta-.*)$")) | .value |= .[0])
        | {request: {$method, $s3, $body, $range}, reply: {headers: ., body: $text}}' headers
}

# eventually CONDITION REQUEST..: records a read once its reply meets the jq condition. The tests wait too.
eventually() {
    for _ in $(seq 600); do
        if "${@:2}" | jq -c "select(.reply | $1) | .eventually = true" | grep .; then return; fi
        sleep 0.1
    done
    echo "gave up waiting for $*" >&2
    return 1
}

changes() {
    http POST "$api/topics/$1/consume?format=json" '' \
        '{records: .records | map({offset, key, value: (.value | if . then {op, before, after} else . end)})}'
}

records() {
    http POST "$api/topics/$1/consume" '' '{records: .records | map(del(.timestamp_ms))}'
}

# tasks QUEUE STATE
tasks() {
    http GET "$api/tasks/$1?state=$2" '' \
        '{ready, later, running, dead, tasks: .tasks | map({payload, priority, attempt, traceparent})}'
}

quotas() {
    http GET $api/quotas '' \
        '{usage: {"$includes": .usage | map(select(.quota_bytes) | {kind, name, quota_bytes}) | sort}}'
}

# order NUMBER: a transaction over two tables, with a record and a task. Waits for their delivery.
order() {
    http POST $api/tables/sales/txn "$(jq -cn --arg id "$1" --arg traceparent $trace '{
        request_id: "order-\($id)", when: [{key: $id, exists: false}],
        write: [{put: $id, value: {lamps: 2}}, {table: "stock", add: "lamp", amount: -2, at_least: 0}],
        publish: [{topic: "sold", key: $id, value: "placed", headers: {origin: "shop"}}],
        enqueue: [{queue: "payments", payload: $id, $traceparent}]}')"
    eventually ".records | length == $1" records sold
    eventually ".ready == $1" tasks payments ready
    eventually ".records | length == $1 + 1" changes stock-changes
}

fill_format4() {
    "$synod" topics defaults --retention forever --config offsets.retention.minutes=52560000
    fill_outboxes
    fill_objects
    fill_queue_partitions
    "$synod" quotas set table stock 1GiB
    "$synod" quotas set directory photos 2GiB
    "$synod" access-keys create ann
    "$synod" mesh init shop.internal
    "$synod" mesh allow web api
    "$synod" mesh deny '*' billing
    http POST $api/acme/secrets '{"name":"shop.example.com/0123456789abcdef","value":"a chain and its key"}'
    http PUT /v1/catalog/register \
        '{"Node":"outside","Address":"127.0.0.1","Service":{"Service":"odd","Address":"http://127.0.0.1/x","Port":70000}}'
    http POST $api/counters/seats '{"add":3,"at_least":0,"at_most":9,"once":"booking-1"}'
    http PUT $api/channels/inbox '{"capacity":2}'
    http POST $api/channels/inbox/send '{"value":"old"}'
    "$synod" sites init paris --prefix session: --local-conditions
    eventually '. == "OK"' redis set session:1 old nx
}

fill_outboxes() {
    for table in stock sales; do "$synod" tables create $table; done
    for topic in sold stock-changes flag-changes stalled; do "$synod" topics create $topic --partitions 1; done
    "$synod" tables put stock lamp 9
    "$synod" put flags/dark '{"on":true}'
    "$synod" feeds create stock --table stock --topic stock-changes
    "$synod" feeds create flags --prefix flags/ --topic flag-changes --tombstones
    eventually '.records | length == 1' changes flag-changes
    # The changes of this feed stay in the outbox, because its topic is over its quota.
    "$synod" feeds create sales --table sales --topic stalled
    echo '{"op":"none","before":null,"after":null}' | "$synod" topics produce stalled
    "$synod" quotas set topic stalled 1
    sleep 3
    order 1
    eventually '.feeds[0].lag_changes == 1' http GET $api/feeds/sales
}

fill_objects() {
    local upload etag parts=''
    s3_send PUT /photos </dev/null
    s3_send PUT /empty </dev/null
    printf pixels | s3_send PUT /photos/cat.png image/png x-amz-meta-owner:ann
    s3_send PUT /photos/album/ </dev/null
    printf %s '<CORSConfiguration><CORSRule><AllowedOrigin>https://shop.example.com</AllowedOrigin>' \
        '<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>' | s3_send PUT '/photos?cors'
    upload=$(start_upload /photos/video)
    for number in 1 2; do
        etag=$(repeat $((number == 1 ? 5 << 20 : 128)) "$(printf %063d $number)" |
            s3_send PUT "/photos/video?partNumber=$number&uploadId=$upload" | sed -n 's/^etag: //p')
        parts+="<Part><PartNumber>$number</PartNumber><ETag>$etag</ETag></Part>"
    done
    echo "<CompleteMultipartUpload>$parts</CompleteMultipartUpload>" | s3_send POST "/photos/video?uploadId=$upload"
    echo part | s3_send PUT "/photos/open?partNumber=1&uploadId=$(start_upload /photos/open)"
}

start_upload() {
    s3_send POST "$1?uploads" </dev/null | grep -oP '<UploadId>\K[^<]+'
}

# One task in each state. A single partition gives them a fixed order.
fill_queue_partitions() {
    local task
    "$synod" tasks partitions crawl 1
    # A node notices the partitions with a delay.
    sleep 3
    crawl '"payload":"dead","attempts":1'
    task=$(http POST $api/tasks/crawl/take '{"wait":30}' | jq .reply)
    http PUT "$api/tasks/crawl/$(jq -r .id <<<"$task")" "$(jq -c '{lease, error: "failed"}' <<<"$task")"
    crawl '"payload":"running"'
    http POST $api/tasks/crawl/take '{"wait":30,"seconds":900000000}'
    crawl '"payload":"later","delay_seconds":3000000000'
    crawl '"payload":"ready"'
    crawl '"payload":"urgent","priority":1'
}

crawl() {
    http POST $api/tasks/crawl "{$1,\"traceparent\":\"$trace\"}" '{}'
}

read_format4() {
    output . topics defaults --json
    for table in stock sales; do http GET "$api/tables/$table/rows?format=json"; done
    records sold
    changes stock-changes
    changes flag-changes
    tasks payments ready
    for state in ready later dead; do tasks crawl $state; done
    output . tasks partitions crawl --json
    http GET $api/feeds '' '{feeds: .feeds | map({name, table, prefix, topic, format, tombstones, may_differ})}'
    quotas
    for path in /photos/cat.png /photos/album/ '/photos?cors' '/empty?location'; do s3 GET "$path"; done
    range=bytes=5242870-5242949 s3 GET /photos/video
    stored_file photos/video
    http GET $api/access-keys '' '{keys: .keys | map({user, valid})}'
    http GET $api/mesh '' '{trust_domain, roots: .roots | map({number})}'
    output . mesh rules list --json
    http POST $api/acme/secrets '{"name":"shop.example.com/0123456789abcdef"}'
    http GET /v1/catalog/service/odd '' 'map({ServiceAddress, ServicePort})'
    http GET $api/counters/seats
    redis set session:1 other nx
    redis mget session:1 session:2
}

write_format4() {
    # The base point of P-256.
    local public_key=BGsX0fLhLEJH+Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT+NC4v4af5uO5+tKfA+eFivOM1drMV7Oy7ZAaDe/UfU=
    http POST $api/quotas '{"kind":"topic","name":"stalled","quota_bytes":null}'
    order 2
    eventually '.records | length == 3' changes stalled
    cli del flags/dark
    eventually '.records | length == 3' changes flag-changes
    http POST $api/tasks/crawl/take '{"wait":20,"seconds":900000000}' '{payload, attempt, traceparent}'
    crawl '"payload":"new","priority":9'
    s3 PUT /photos/cat.png new
    http POST $api/mesh/identities "{\"service\":\"web\",\"ttl_seconds\":60,\"public_key\":\"$public_key\"}" \
        '{trust_domain}'
    cli mesh allow api billing
    http POST $api/counters/seats '{"add":1,"at_most":9,"once":"booking-2"}'
    http POST $api/channels/inbox/receive
    redis set session:2 new nx
}
