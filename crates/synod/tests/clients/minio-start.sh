#!/usr/bin/env bash
# Starts `minio`, which is Synod, as Compose files do. Arguments: the S3, client and peer addresses.
set -euxo pipefail
url=http://$1 server=(minio server data --address "$1" --console-address :9001 -- --listen-client "$2" --listen-peer "$3")
export SYNOD_ENDPOINTS=$2 MINIO_ROOT_USER=app MINIO_ROOT_PASSWORD=first/secret MINIO_DEFAULT_BUCKETS=media,logs,made:download
export MINIO_UPDATE=off MC_UPDATE=off

# refuses TEXT COMMAND...
refuses() {
    if timeout 60 "${@:2}" >refusal 2>&1; then return 1; fi
    grep -i "$1" refusal || { cat refusal && return 1; }
}

# The very first answer already needs a key.
start() {
    "${server[@]}" &
    trap 'kill $!' EXIT
    curl -s --retry 60 --retry-delay 1 --retry-connrefused "$SYNOD_ENDPOINTS/synod/v1/files/" | grep password
    curl -s --retry 60 --retry-delay 1 --retry-connrefused "$url/logs/" | grep AccessDenied
    MC_HOST_local=$url "$(dirname "$0")/../../../../packaging/mc-ready" ready local
}

mkdir -p data/.minio.sys data/made data/empty
refuses 'mc mirror' "${server[@]}"
rmdir data/.minio.sys
MINIO_KMS_SECRET_KEY=a:b refuses MINIO_KMS_SECRET_KEY "${server[@]}"
MINIO_ROOT_PASSWORD='' refuses 'need each other' "${server[@]}"
MINIO_ROOT_PASSWORD=short refuses '8 to 256' "${server[@]}"

start
mc alias set own "$url" app first/secret
mc ready own
mc mb --ignore-existing own/media own/more
test "$(mc ls own | awk '{ print $NF }' | xargs)" = 'empty/ logs/ made/ media/ more/'
mc anonymous get own/made | grep download
curl -fsS "$url/made/" | grep ListBucketResult
mc anonymous set none own/logs
mc anonymous set download own/media
mc ilm rule add --expire-days 7 own/logs
echo hello | mc pipe own/media/a
curl -fsS "$url/media/a" | grep hello
refuses 'user' synod files list

# An upload's ACL opens nothing, and MinIO's own requests work or say what to do.
echo invoice >invoice
curl -fsS --aws-sigv4 aws:amz:any:s3 --user app:first/secret -X PUT -H 'content-length: 0' -H 'x-amz-acl: public-read' "$url/more/by-acl"
curl -s "$url/more/by-acl" | grep AccessDenied
mc cp --attr team=billing --tags state=rejected invoice own/more/tagged
test "$(mc find own/more --tags state=rejected) $(mc find own/more --metadata team=billing)" = \
    'own/more/tagged own/more/tagged'
# mc starts with HEAD, whose answer has no message.
refuses 'not implemented' mc cat --zip own/more/archive.zip/a
refuses 'synod users' mc admin user add own ann ann-secret
refuses 'synod roles' mc admin policy attach own readwrite --user ann
refuses 'synod access-keys' mc admin accesskey create own
refuses 'synod quotas' mc quota set own/more --size 1GiB
refuses 'synod status' mc admin info own
mc rb --force own/more

echo pw | synod users create ann --new-password-stdin --user root:first/secret
refuses 'only root' synod access-keys import ann 1-key --user ann:pw <<<ann-secret
for _ in 1 2; do synod access-keys import ann 1-key --user root:first/secret <<<ann-secret; done
refuses 'another user' synod access-keys import ann app --user root:first/secret <<<ann-secret
synod access-keys list --user ann:pw | grep 1-key
mc alias set ann "$url" 1-key ann-secret --api s3v4
refuses denied mc ls ann/logs

# A new secret ends the old one, as a key and as a password.
kill $! && wait $!
MINIO_ROOT_USER='' MINIO_ROOT_PASSWORD='' refuses 'has a key' "${server[@]}"
echo second-secret >secret
MINIO_ROOT_PASSWORD_FILE=secret start
refuses signature mc ls own
refuses password synod files list --user root:first/secret
synod files list --user root:second-secret
mc alias set own "$url" app second-secret
mc cat own/media/a | grep hello
mc ls ann
