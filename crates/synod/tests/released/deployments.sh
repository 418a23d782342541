# shellcheck shell=bash
# Sourced by `make`: the fixtures that need more than one cluster, or a database server.

# site NUMBER: starts the only node of a site.
site() {
    server "n$1" $((32420 + 2 * $1)) "n$1=http://127.0.0.1:$((32420 + 2 * $1))"
    until "$synod" health --endpoints "127.0.0.1:$((32419 + 2 * $1))" 2>/dev/null; do sleep 0.1; done
}

# Two linked sites. Each is killed with changes that the other has not received.
record_sites() {
    fixture=sites
    site 1
    site 2
    "$synod" site init paris --prefix cart: --partitions 2 --endpoints 127.0.0.1:32421
    "$synod" site link 127.0.0.1:32421 --name tokyo --endpoints 127.0.0.1:32423
    printf '%s\n' 'sadd cart:tags a b' 'hset cart:1 apples 2' 'zadd cart:top 1.5 a' 'set cart:note old' \
        'incrby cart:count 1' | redis-cli -p 32522
    until [ "$(redis-cli -p 32524 exists cart:{tags,1,top,note,count})" = 5 ]; do sleep 0.1; done
    stop TERM
    site 1
    printf '%s\n' 'incrby cart:count 10' 'srem cart:tags a' 'del cart:note' | redis-cli -p 32522
    stop KILL
    site 2
    printf '%s\n' 'incrby cart:count 100' 'sadd cart:tags c' 'hset cart:1 pears 3' | redis-cli -p 32524
    stop KILL
    pack
}

# sql PORT ARGUMENT..
sql() {
    mariadb --no-defaults --skip-ssl -h 127.0.0.1 -P "$1" -u synod -pshard-secret "${@:2}"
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
    export SYNOD_ENDPOINTS=127.0.0.1:32431
    server n1 32432 n1=http://127.0.0.1:32432
    database 32433
    database 32434
    "$synod" sql add-shard mysql://synod:shard-secret@127.0.0.1:{32433,32434}/shop
    for table in by_modulo by_hash by_range copied plain; do
        sql 32732 shop -e "CREATE TABLE $table (id BIGINT PRIMARY KEY AUTO_INCREMENT, name TEXT);
            INSERT INTO $table VALUES $(seq 20 | sed "s/.*/(&, 'row &')/" | paste -sd,)"
    done
    "$synod" sql shard by_modulo --by 'id % 2'
    "$synod" sql shard by_hash --by 'hash(id)'
    "$synod" sql shard by_range --by 'range(id, 10)'
    "$synod" sql copy copied
    for table in by_modulo by_hash by_range copied plain; do
        sql 32732 shop -e "INSERT INTO $table (name) VALUES ('generated')"
    done
    for port in 32433 32434; do
        # shellcheck disable=SC2046
        mariadb-dump --no-defaults -h 127.0.0.1 -P $port -u synod -pshard-secret --compact \
            --databases shop $(sql $port -Ne "SHOW DATABASES LIKE '\_synod%'") >"sql/$port.sql"
    done
    stop TERM
    pack
}
