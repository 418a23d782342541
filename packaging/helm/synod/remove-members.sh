#!/bin/sh
# remove-members.sh NAME DOMAIN REPLICAS: removes the members whose pods a StatefulSet of that size lacks.
set -eu
name=$1 domain=$2 replicas=$3

members=$(synod member list)
printf '%s\n' "$members" | while read -r id rest; do
    # A member that has never started has a peer URL, but no name.
    case $rest in
        *"://$name-"*".$domain:2380"*) ordinal=${rest#*"://$name-"} ;;
        *) continue ;;
    esac
    if [ "${ordinal%%.*}" -ge "$replicas" ]; then
        synod member remove "$id"
    fi
done
