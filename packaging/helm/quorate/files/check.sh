# The Job of templates/check.yaml, which sets the variables.
reject() {
    echo "$@" >&2
    exit 1
}

has_pods() {
    [[ $(timeout 5 nslookup "$1.") == *Name:* ]]
}

if [[ -n $RUNNING && $RUNNING != "$WANTED" ]]; then
    reject "a running cluster cannot change from \"$RUNNING\" to \"$WANTED\":" \
        "restore the previous values, or install another release from a backup"
fi

if [[ -n $RUNNING && -z $RUNNING_REPLICAS ]] && ((0 < WANTED_REPLICAS && WANTED_REPLICAS < ${SIZE:-0})); then
    reject "the cluster was stopped with $SIZE members: set replicaCount=$SIZE, and scale down afterwards"
fi

# In an adoption, the new selector must find the old pods. DNS can deny a new name for 30 s.
while [[ -z $RUNNING && -n $WANTED_SERVICE ]] && has_pods "$RUNNING_SERVICE" && ! has_pods "$WANTED_SERVICE"; do
    ((SECONDS < 45)) || reject "the Services would lose the running pods: for Bitnami's etcd chart before version 9," \
        "set adoption.legacySelector=true"
    sleep 2
done
