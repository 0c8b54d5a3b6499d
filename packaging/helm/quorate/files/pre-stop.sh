# Runs before Kubernetes stops a member. The argument is the time that proxies need to take the pod out of the Service.
sleep "$1"

# `kubectl apply` deletes surplus pods without waiting for a hook. Such a pod must run until its member is removed.
# The kubelet no longer updates a deleted pod's volumes, so the size comes from the headless Service's port `size`.
while
    [[ $(timeout 5 nslookup -type=srv "_size._tcp.$QUORATE_POD_SERVICE.") =~ \ 2390([1-9])\  ]] &&
        size=${BASH_REMATCH[1]} && ((${QUORATE_POD_NAME##*-} >= size))
do
    echo "$size" >"$QUORATE_POD_SIZE_FILE.new"
    mv "$QUORATE_POD_SIZE_FILE.new" "$QUORATE_POD_SIZE_FILE"
    quorate pod wait --timeout 20s && break
    sleep 1
done
