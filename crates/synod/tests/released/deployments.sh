# shellcheck shell=bash
# Sourced by `make`: the fixtures that need a deployment of their own.

# site NUMBER: starts the only node of a site.
site() {
    single $((base + 20 + 2 * $1)) "n$1"
}

# Two linked sites. Each is killed with changes that the other has not received.
record_sites() {
    fixture=sites
    site 1
    site 2
    "$synod" site init paris --prefix cart: --partitions 2 --endpoints "127.0.0.1:$((base + 21))"
    "$synod" site link "127.0.0.1:$((base + 21))" --name tokyo
    printf '%s\n' 'sadd cart:tags a b' 'hset cart:1 apples 2' 'zadd cart:top 1.5 a' 'set cart:note old' \
        'incrby cart:count 1' | redis-cli -p $((base + 122))
    until [ "$(redis-cli -p $((base + 124)) exists cart:{tags,1,top,note,count})" = 5 ]; do sleep 0.1; done
    stop TERM
    site 1
    printf '%s\n' 'incrby cart:count 10' 'srem cart:tags a' 'del cart:note' | redis-cli -p $((base + 122))
    stop KILL
    site 2
    printf '%s\n' 'incrby cart:count 100' 'sadd cart:tags c' 'hset cart:1 pears 3' | redis-cli -p $((base + 124))
    stop KILL
    pack
}

# sql PORT ARGUMENT..
sql() {
    mariadb --no-defaults --skip-ssl --default-character-set=utf8mb4 -h 127.0.0.1 -P "$1" -u synod -pshard-secret "${@:2}"
}

# database PORT: starts a MariaDB server.
database() {
    local options=(--no-defaults "--datadir=$work/$1" "--user=$(id -un)" --skip-name-resolve)
    mariadb-install-db "${options[@]}" --skip-test-db >>database.log
    printf '%s\n' "CREATE USER synod IDENTIFIED BY 'shard-secret';" 'GRANT ALL ON *.* TO synod;' >init.sql
    mariadbd "${options[@]}" --bind-address=127.0.0.1 "--port=$1" "--server-id=$1" "--socket=$work/$1.socket" \
        --log-bin=binlog --binlog-format=ROW --character-set-server=utf8mb4 "--init-file=$work/init.sql" \
        2>>database.log &
    pids+=($!)
    until sql "$1" -e 'DO 1' 2>/dev/null; do sleep 0.1; done
}

# A shard map with every kind of rule, and a dump of each shard.
record_shards() {
    fixture=sql
    local router=$((base + 332)) first=$((base + 33)) second=$((base + 34))
    single $((base + 32))
    database $first
    database $second
    "$synod" sql add-shard mysql://synod:shard-secret@127.0.0.1:{$first,$second}/shop
    for table in by_modulo by_hash by_range copied plain; do
        sql $router shop -e "CREATE TABLE $table (id BIGINT PRIMARY KEY AUTO_INCREMENT, name TEXT);
            INSERT INTO $table VALUES $(seq 20 | sed "s/.*/(&, 'row &')/" | paste -sd,)"
    done
    "$synod" sql shard by_modulo --by 'id % 2'
    "$synod" sql shard by_hash --by 'hash(id)'
    "$synod" sql shard by_range --by 'range(id, 10)'
    "$synod" sql copy copied
    for table in by_modulo by_hash by_range copied plain; do
        sql $router shop -e "INSERT INTO $table (name) VALUES ('generated')"
    done
    fill_catalog_format2 $router
    fill_schema_changes $router
    kill "${pids[0]}"
    wait "${pids[0]}"
    pids=("${pids[@]:1}")
    for port in $first $second; do
        # shellcheck disable=SC2046
        mariadb-dump --no-defaults -h 127.0.0.1 -P $port -u synod -pshard-secret --compact --routines \
            --databases shop $(sql $port -Ne "SHOW DATABASES LIKE '\_synod%'") >"sql/$port.sql"
        # Routers refuse a server that lacks the commits that they have seen.
        echo "RESET MASTER; SET GLOBAL gtid_binlog_state = '$(sql $port -Ne 'SELECT @@gtid_binlog_state')';" \
            >>"sql/$port.sql"
    done
    stop TERM
    pack
}

# fill_catalog_format2 PORT: text keys beyond ASCII, a foreign key and stored programs on split tables.
fill_catalog_format2() {
    sql "$1" shop -e "CREATE TABLE authors (name VARCHAR(20) PRIMARY KEY) COLLATE utf8mb4_general_ci;
        CREATE TABLE books (author VARCHAR(20) PRIMARY KEY, title TEXT,
            FOREIGN KEY (author) REFERENCES authors (name) ON DELETE CASCADE) COLLATE utf8mb4_general_ci"
    "$synod" sql plan authors --by 'hash(name)' --apply
    sql "$1" shop -e "CREATE TRIGGER upper_title BEFORE INSERT ON books FOR EACH ROW SET NEW.title = UPPER(NEW.title);
        CREATE VIEW titles AS SELECT title FROM books;
        CREATE PROCEDURE count_books() SELECT COUNT(*) FROM books"
    for name in Zoë Émile Øyvind Łukasz Чехов Σαπφώ 鲁迅 漱石; do
        sql "$1" shop -e "INSERT INTO authors VALUES ('$name'); INSERT INTO books VALUES ('$name', 'old')"
    done
}

# fill_schema_changes PORT: a DOUBLE in a primary key, the rule of a dropped table, and the records of a swap of
# names and of an alteration on shadow tables, which needs over 50,000 rows on a shard.
fill_schema_changes() {
    sql "$1" shop -e "CREATE TABLE readings (id INT, value DOUBLE, PRIMARY KEY (id, value));
        INSERT INTO readings VALUES (1, 0.1), (2, 0.2)"
    for table in dropped altered; do sql "$1" shop -e "CREATE TABLE $table (id INT PRIMARY KEY, total INT)"; done
    for table in readings dropped altered; do "$synod" sql shard $table --by 'id % 2'; done
    seq 1 2 102000 | sed 's/.*/(&, &)/' | xargs -d '\n' -n 1000 |
        sed 's/) (/), (/g; s/.*/INSERT INTO altered VALUES &;/' | sql "$1" shop
    sql "$1" shop -e "ALTER TABLE altered MODIFY total DECIMAL(14, 2); DELETE FROM altered WHERE id > 1;
        RENAME TABLE altered TO swapped, readings TO altered, swapped TO readings;
        RENAME TABLE altered TO swapped, readings TO altered, swapped TO readings;
        DROP TABLE dropped"
}

# A node with authentication, the credentials of each protocol, and what Kafka's admin API stores.
record_credentials() {
    fixture=credentials
    single $((base + 36))
    local admin=("${SYNOD_TEST_PYTHON:-python3}" "$here/kafka_admin.py" "$kafka") key_id key_secret
    "$synod" roles create app
    "$synod" roles grant app read directory private
    "$synod" roles grant app readwrite sql
    echo secret | "$synod" users create root --new-password-stdin
    echo secret | "$synod" users create ann --role app --new-password-stdin
    echo 'for ann' | "$synod" files put - private/note
    fill_bucket_rights
    "${admin[@]}" settings
    "$synod" auth enable
    "${admin[@]}" rights
    read -r key_id key_secret < <("$synod" access-keys create ann --json --user ann:secret |
        jq -r '"\(.access_key_id) \(.secret_access_key)"')
    s3 GET /private/note >"$out/credentials.jsonl"
    # Only the user who has opened this upload may continue it.
    key_id=imported-key key_secret=imported-secret
    start_upload /dumps/open
    {
        s3 GET /dumps/monday
        is_anonymous=1 s3 GET /dumps/public/by-policy
        is_anonymous=1 s3 GET /dumps/by-acl
    } >>"$out/credentials.jsonl"
    stop TERM
    pack
}

# Public objects, and an imported key of a user whose password is being rotated.
fill_bucket_rights() {
    local key_id='' key_secret=''
    s3_send PUT /dumps </dev/null
    public_policy dumps | s3_send PUT '/dumps?policy'
    for path in monday public/by-policy; do printf %s $path | s3_send PUT /dumps/$path; done
    printf by-acl | s3_send PUT /dumps/by-acl '' x-amz-acl:public-read
    "$synod" roles create backup
    "$synod" roles grant backup write new-files dumps
    "$synod" roles grant backup read directory dumps
    echo old | "$synod" users create nightly --role backup --new-password-stdin
    echo imported-secret | "$synod" access-keys import nightly imported-key
    echo new | "$synod" users alter nightly --new-password-stdin --keep-old-password
}

# A node that is killed while its WAL refers to extents of segment files, which starts after 32 MiB.
record_extents() {
    fixture=extents
    single $((base + 38))
    "$synod" topics create bulk --partitions 1 --retention forever
    local marker='not in the WAL'
    { repeat $((40 << 20)) "$(printf %0255d 0)" && repeat 900000 "$marker"; } >bulk
    { echo small && for _ in 1 2; do repeat 600000 "$marker" | tr '\n' ' ' && echo; done; } >records
    "$synod" files put bulk bulk
    head -n 1 records | "$synod" topics produce bulk
    tail -n 2 records | "$synod" topics produce bulk
    stop KILL
    if grep -rqF "$marker" extents/n1/wal; then
        echo "a pause ended the use of extents; record again on an idle machine" >&2
        exit 1
    fi
    pack
    single $((base + 38))
    "$synod" topics consume bulk | cmp - records
    { stored_file bulk && output '{offset}' topics consume bulk --json; } >"$out/extents.jsonl"
    stop TERM
}

# A node with a deleted table, a deleted topic, and a row that expires while the node is stopped.
record_deleted() {
    fixture=deleted
    local server_flags=(--keep-deleted 36500d)
    single $((base + 40))
    for table in users holds; do "$synod" tables create $table; done
    "$synod" tables put users 42 ann
    "$synod" quotas set table users 1GiB
    "$synod" topics create orders --partitions 1 --retention forever
    seq 3 | "$synod" topics produce orders
    "$synod" tables delete users
    "$synod" topics delete orders
    "$synod" tables put holds lasting ann --ttl 36500d
    "$synod" tables put holds brief bob --ttl 10s
    "$synod" tables get holds brief | grep bob
    stop TERM
    pack
    sleep 10
    single $((base + 40))
    {
        http GET $api/tables/holds/rows
        for kind in tables topics; do output '{name, id, deleted_ms}' $kind list --deleted --json; done
        cli tables undelete users
        cli topics undelete orders
        http GET $api/tables/users/rows
        eventually '.usage != {"$includes": []}' quotas
        input=4 cli topics produce orders
        records orders
    } >"$out/deleted.jsonl"
    stop TERM
}

# A node that is killed while it follows an etcd.
record_etcd_move() {
    fixture=etcd-move
    local url=http://127.0.0.1:$((base + 43)) source=etcd://127.0.0.1:$((base + 43))
    single $((base + 46))
    etcd --data-dir etcd --listen-client-urls $url --advertise-client-urls $url \
        --listen-peer-urls "http://127.0.0.1:$((base + 44))" 2>etcd.log &
    pids+=($!)
    until "$synod" put color red --endpoints $url 2>/dev/null; do sleep 0.1; done
    "$synod" move follow $source >follow.log 2>&1 &
    pids+=($!)
    for color in green blue; do
        "$synod" put color $color --endpoints $url
        until [ "$("$synod" get color --values-only 2>/dev/null)" = $color ]; do sleep 0.1; done
    done
    stop KILL
    pack
    single $((base + 46))
    {
        output . get color --json
        cli move finish $source --force
        cli put color black
        output . get color --json
    } >"$out/etcd-move.jsonl"
    stop TERM
}

# A node that is killed while it follows a Redis. These are the commands that `synod move` sends.
record_redis_move() {
    fixture=redis-move
    local token copy
    single $((base + 48))
    token=$(redis synod.move begin old-host:6379 | jq -r .reply)
    redis synod.apply "$token" offset '' 1 0 $'*3\r\n$3\r\nSET\r\n$5\r\ncolor\r\n$3\r\nred\r\n'
    redis synod.move copied "$token"
    copy=$(redis synod.move status | jq -r '.reply | .[index("copy") + 1]')
    stop KILL
    pack
    single $((base + 48))
    {
        redis get color
        redis set color refused
        redis synod.apply "$token" offset 1 2 0 $'*3\r\n$6\r\nAPPEND\r\n$5\r\ncolor\r\n$4\r\ndish\r\n'
        redis synod.move finish "$copy"
        redis append color !
        redis get color
    } >"$out/redis-move.jsonl"
    stop TERM
}

# A node with so many segment files that the last ones are in a subdirectory.
record_segments() {
    fixture=segments
    single $((base + 50))
    # Each record is a batch, and too large to share a segment.
    "$synod" topics create many --partitions 1 --retention forever --config segment.bytes=1024
    seq -f %0600g 0 4100 | kcat -b "$kafka" -P -t many -X batch.num.messages=1 -X enable.idempotence=true
    stop TERM
    ls segments/n1/segments/01
    pack
    single $((base + 50))
    output '{offset, value}' topics consume many --partition 0 --from 4090 --json >"$out/segments.jsonl"
    stop TERM
}

# A node with its own certificate authority, and beside it what its clients and a new member hold.
record_secure() {
    fixture=secure
    local server_flags=(--secure)
    local -x SYNOD_CLIENT_CONFIG=secure/n1/pki/client/config.toml
    server n1 $((base + 52)) "n1=127.0.0.1:$((base + 52))"
    use $((base + 52))
    "$synod" put greeting hello
    "$synod" join-tokens create --ttl 3650d >secure/join-token
    # The client certificate is left out, because it expires.
    mkdir secure/client
    cp secure/n1/pki/client/ca.pem secure/client
    grep -v client.pem "$SYNOD_CLIENT_CONFIG" >secure/client/config.toml
    stop TERM
    pack
}
