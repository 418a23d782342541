#!/usr/bin/env bash
# The steps of tests/full/s3_registry.rs: registry.sh STEP ROUND. $S3, $REDIS and $HTTP are one node's addresses.
set -euxo pipefail
export AWS_EC2_METADATA_DISABLED=true
round=$2

set_up() {
    "$SYNOD_BIN" roles create registry
    "$SYNOD_BIN" roles grant registry readwrite directory images
    "$SYNOD_BIN" roles grant registry readwrite redis-key blobs:: --prefix
    "$SYNOD_BIN" roles grant registry readwrite redis-key repository:: --prefix
    "$SYNOD_BIN" users create default --role registry --new-password-stdin <<<cache
    "$SYNOD_BIN" users create root --new-password-stdin <<<secret
    curl -fsS -X PUT "http://$S3/images"
    "$SYNOD_BIN" auth enable
    "$SYNOD_BIN" access-keys create default --json --user default:cache >key.json
}

serve() {
    cat >"$HTTP.yml" <<END
version: 0.1
http: {addr: "$HTTP"}
redis: {addr: "$REDIS", password: cache}
storage:
  cache: {blobdescriptor: redis}
  s3:
    regionendpoint: http://$S3
    region: us-east-1
    bucket: images
    accesskey: $(grep -oP '"access_key_id": ?\K"[^"]+"' key.json)
    secretkey: $(grep -oP '"secret_access_key": ?\K"[^"]+"' key.json)
END
    exec docker-registry serve "$HTTP.yml"
}

# Pushes until the kill, and once more. The first layer needs a multipart upload of several parts.
push() {
    local number=0 size=21000000 is_last=false
    until $is_last; do
        [ ! -e "killed-$round" ] || is_last=true
        local tag="$round-$((++number))"
        head -c "$size" /dev/urandom | gzip -1 >"$tag.gz"
        local copy=(skopeo copy -q --tmpdir . --dest-tls-verify=false "tarball:$tag.gz" "docker://$HTTP/app:$tag")
        # A write that meets the kill may fail, as on S3.
        "${copy[@]}" || "${copy[@]}"
        echo "$tag" | tee -a pushed
        size=100000
    done
}

pull() {
    while read -r tag; do
        skopeo copy -q --src-tls-verify=false "docker://$HTTP/app:$tag" dir:pulled
        cmp "$tag.gz" "pulled/$(sha256sum <"$tag.gz" | cut -c-64)"
    done <pushed
}

# The registry would also work without its cache.
check_rights() {
    local redis=(redis-cli -u "redis://$REDIS")
    [ "$("${redis[@]}" -a cache scard repository::app::blobs)" -ge "$(wc -l <pushed)" ]
    [[ $("${redis[@]}" -a cache get other) == NOPERM* ]]
    [[ $("${redis[@]}" scard repository::app::blobs) == NOAUTH* ]]
    [[ $(curl -sS "http://$S3/images") == *AccessDenied* ]]
}

"$1"
