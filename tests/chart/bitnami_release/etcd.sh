#!/bin/bash
# Stands in for the scripts of Bitnami's etcd image. Unlike those, it never deletes data or changes the membership.
set -eu
case $0 in
*/healthcheck.sh) exec /peers/etcdctl endpoint health --dial-timeout 30s --command-timeout 30s --user "root:$(<"$ETCD_ROOT_PASSWORD_FILE")" ;;
esac
if [[ -d $ETCD_DATA_DIR ]]; then
    chmod -R 700 "$ETCD_DATA_DIR"
fi
exec /peers/etcd
