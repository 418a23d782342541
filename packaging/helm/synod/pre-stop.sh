#!/bin/sh
# pre-stop.sh DOMAIN CLUSTER_DOMAIN: returns when the cluster can do without this pod. Kubernetes stops a pod
# however its hook ends, so the hook must keep running after an error or a timeout.
domain=$1 cluster_domain=$2

# The node has not joined a cluster yet. An empty directory is different: it was deleted under the node.
if [ -e /var/lib/synod/LOCK ] && [ ! -e /var/lib/synod/identity.toml ]; then exit 0; fi
# The image of an older release has no check.
synod can-stop --help >/dev/null 2>&1
[ $? -ne 2 ] || exit 0

unset SYNOD_CACERT SYNOD_CERT SYNOD_KEY SYNOD_CLIENT_CONFIG
misses=0
until synod can-stop --endpoints=http://127.0.0.1:2381 >/dev/null 2>&1; do
    # After an uninstall no pod returns. DNS then works, but no longer knows the pods' service.
    if ! getent hosts "$domain" >/dev/null && getent hosts "kubernetes.default.svc.$cluster_domain" >/dev/null; then
        misses=$((misses + 1))
    else
        misses=0
    fi
    [ "$misses" -lt 5 ] || exit 0
    sleep 2
done
