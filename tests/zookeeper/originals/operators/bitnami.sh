# shellcheck shell=bash
# Bitnami's chart and image, with metrics, and with SASL and generated certificates for clients and peers. One replica runs standalone.

export ZOO_CONF_DIR=$PWD/conf ZOO_DATA_DIR=$VOLUME/data ZOO_DATA_LOG_DIR='' ZOO_LOG_DIR=$PWD/logs ZOO_LOG_FILE=$PWD/logs/zookeeper.out

start() {
    replace_script zkServer.sh
    replace_script zkCli.sh
    mkdir -p conf logs "$ZOO_DATA_DIR"
    [[ -d $SECRETS ]] || create_secrets
    configure
    if [[ -z $(ls -A "$ZOO_DATA_DIR") ]]; then
        echo "$ID" >"$ZOO_DATA_DIR/myid"
        if ((ID == 1)); then protect_root; fi
    fi
    touch initialized
    exec "$PWD/bin/zkServer.sh" start-foreground
}

# Despite their names, keytool writes these stores as PKCS #12.
create_secrets() (
    mkdir "$SECRETS"
    cd "$SECRETS" || exit
    create_ca /CN=zookeeper-ca
    issue tls /CN=zk "subjectAltName=DNS:*.$SERVICE.cluster.local,DNS:$SERVICE.cluster.local,DNS:localhost,DNS:zk"
    openssl pkcs12 -export -in tls.crt -inkey tls.key -passout pass:store-secret -out tls.p12
    keytool -importkeystore -srckeystore tls.p12 -srcstorepass store-secret -destkeystore keystore.jks -deststorepass store-secret
    keytool -import -file ca.crt -keystore truststore.jks -storepass store-secret
)

configure() {
    printf '%s\n' >conf/zoo.cfg tickTime=2000 initLimit=10 syncLimit=5 "dataDir=$ZOO_DATA_DIR" clientPort=2181 \
        maxCnxns=0 maxClientCnxns=60 maxSessionTimeout=40000 preAllocSize=65536 snapCount=100000 \
        autopurge.{snapRetainCount=3,purgeInterval=0} reconfigEnabled=false quorumListenOnAllIPs=false \
        '4lw.commands.whitelist=srvr, mntr, ruok' admin.{serverPort=8080,enableServer=true} \
        metricsProvider.{className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider,httpPort=9141,exportJvmInfo=true} \
        client.secure=true secureClientPort=3181 sslQuorum=true serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory \
        ssl{,.quorum}.{clientAuth=need,keyStore.location="$SECRETS/keystore.jks",trustStore.location="$SECRETS/truststore.jks"} \
        ssl{,.quorum}.{key,trust}Store.password=store-secret \
        authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider requireClientAuthScheme=sasl \
        quorum.auth.{enable,learnerRequire,serverRequire}Sasl=true \
        quorum.auth.{learner.saslLoginContext=QuorumLearner,server.saslLoginContext=QuorumServer}
    # The official image has a variable of this name, with another syntax.
    export ZOO_SERVERS=''
    for id in $(seq "$REPLICAS"); do
        address=$(pod_name "$id").cluster.local:2888:3888
        ZOO_SERVERS+="$address::$id "
        if ((REPLICAS > 1)); then echo "server.$id=$address;2181" >>conf/zoo.cfg; fi
    done
    printf '%s {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  %s;\n};\n' >conf/zoo_jaas.conf \
        Client 'username="app" password="app-secret"' Server 'user_app="app-secret"' \
        QuorumLearner 'username="peer" password="peer-secret"' QuorumServer 'user_peer="peer-secret"'
    export JVMFLAGS=" -Xmx1024m -Xms1024m -Djava.security.auth.login.config=$PWD/conf/zoo_jaas.conf -Dzookeeper.electionPortBindRetry=0"
    echo "export JVMFLAGS=\"$JVMFLAGS\"" >conf/java.env
}

# After the loss of a volume the ACLs already exist, so zkCli.sh must authenticate.
protect_root() {
    trap '"$PWD/bin/zkServer.sh" stop' EXIT
    "$PWD/bin/zkServer.sh" start
    for node in / /zookeeper /zookeeper/quota; do
        until "$PWD/bin/zkCli.sh" -server localhost:2181 setAcl $node sasl:app:crdwa; do sleep 0.1; done
    done
    "$PWD/bin/zkServer.sh" stop
    trap - EXIT
    mv "$ZOO_LOG_DIR/zookeeper.out"{,.firstboot}
}

# The service also publishes unready pods.
is_publishable() { word ruok | grep imok; }

is_ready() {
    [[ -f initialized ]]
    echo ruok | timeout 10 openssl s_client -quiet -crlf -connect localhost:3181 -cert "$SECRETS/tls.crt" -key "$SECRETS/tls.key" | grep imok
}

# As in `kubectl exec`, the scripts are found through PATH, and JVMFLAGS is only in java.env.
initialize() (
    cd /
    zk stat /writes || zkCli.sh create /writes
)

monitor() {
    (cd / && zkServer.sh status) | grep Mode:
    zk ls / 2>&1 | grep -iE 'permission|auth'
    http_get localhost 8080 /commands/ruok | grep error | grep null
    http_get "$(pod_name "$ID")" 9141 /metrics | grep znode_count
}
