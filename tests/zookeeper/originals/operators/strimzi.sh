# shellcheck shell=bash
# Strimzi. Each start regenerates the configuration, the operator scales with reconfig, and all traffic between pods uses mutual TLS.

start() {
    replace_script zookeeper-server-start.sh
    create_secrets
    openssl pkcs12 -export -in "$SECRETS/$ID.crt" -inkey "$SECRETS/$ID.key" -chain -CAfile "$SECRETS/ca.crt" -name "zk-$((ID - 1))" \
        -password pass:store-secret -certpbe aes-128-cbc -keypbe aes-128-cbc -macalg sha256 -out keystore.p12
    mkdir -p "$VOLUME/data"
    echo "$ID" >"$VOLUME/data/myid"
    {
        printf '%s\n' "dataDir=$VOLUME/data" '4lw.commands.whitelist=*' standaloneEnabled=false reconfigEnabled=true \
            serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory secureClientPort=2181 sslQuorum=true \
            ssl{,.quorum}.{clientAuth=need,keyStore.location="$PWD/keystore.p12",trustStore.location="$SECRETS/truststore.p12"} \
            ssl{,.quorum}.{key,trust}Store.{password=store-secret,type=PKCS12} \
            tickTime=2000 initLimit=5 syncLimit=2 autopurge.purgeInterval=1 admin.enableServer=false
        if ((REPLICAS > 2)); then members "$REPLICAS" | sed "s/$(pod_name "$ID")/0.0.0.0/"; else members "$REPLICAS"; fi
    } >zookeeper.properties
    export KAFKA_HEAP_OPTS=-Xms128M KAFKA_GC_LOG_OPTS=' ' KAFKA_LOG4J_OPTS=-Dlog4j.configuration=file:log4j.properties
    export KAFKA_OPTS=' -javaagent:jmx_prometheus_javaagent.jar=9404:metrics-config.json'
    KAFKA_OPTS+=' -Dzookeeper.skipACL=yes -Dzookeeper.electionPortBindRetry=0'
    exec "$PWD/bin/zookeeper-server-start.sh" "$PWD/zookeeper.properties"
}

create_secrets() (
    mkdir -p "$SECRETS"
    cd "$SECRETS" || exit
    exec 9>lock
    flock 9
    if [[ ! -f ca.crt ]]; then
        create_ca '/O=io.strimzi/CN=cluster-ca v0'
        issue operator /O=io.strimzi/CN=cluster-operator basicConstraints=CA:false
        keytool -import -file ca.crt -alias ca -keystore truststore.p12 -storetype PKCS12 -storepass store-secret
    fi
    # Without IP addresses in the certificates, peers depend on reverse lookups.
    names=$(printf ',DNS:%s' {"$(pod_name "$ID")","*.$SERVICE"}{,.cluster.local})
    [[ -f $ID.crt ]] || issue "$ID" /O=io.strimzi/CN=zk "subjectAltName=DNS:zk-client$names"
)

# The service also publishes unready pods. A server's own name lacks the cluster domain, so it needs DNS to bind its ports.
is_publishable() { is_ready || grep 'failed to bind the peer ports' ../log; }

is_leader() {
    printf stat | timeout 10 openssl s_client -quiet -connect "$(pod_name "$ID").cluster.local:2181" -verify_return_error \
        -CAfile "$SECRETS/ca.crt" -cert "$SECRETS/operator.crt" -key "$SECRETS/operator.key" | grep -x 'Mode: leader'
}

# The operator compares the text, and would reconfigure in every reconciliation if the server changed it.
monitor() { has_members "$REPLICAS"; }
has_members() { diff <(operator config | grep '^server\.') <(members "$1") >&2; }
reconcile_members() { has_members "$1" || operator reconfig --members "$(members "$1" | paste -sd,)"; }
members() { for id in $(seq "$1"); do echo "server.$id=$(pod_name "$id"):2888:3888:participant;127.0.0.1:12181"; done; }

operator() {
    "$QUORATE" zk --servers "$(pod_name "$ID"):2181" --cacert "$SECRETS/ca.crt" \
        --cert "$SECRETS/operator.crt" --key "$SECRETS/operator.key" "$@"
}
