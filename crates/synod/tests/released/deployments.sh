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
    "${admin[@]}" settings
    "$synod" auth enable
    "${admin[@]}" rights
    read -r key_id key_secret < <("$synod" access-keys create ann --json --user ann:secret |
        jq -r '"\(.access_key_id) \(.secret_access_key)"')
    s3 GET /private/note >"$out/credentials.jsonl"
    stop TERM
    pack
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
