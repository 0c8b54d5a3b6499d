# shellcheck shell=bash
# Confluent's image, as cp-helm-charts runs it: a separate log directory, JMX, and a wildcard in the server's own line.

start() {
    replace_script zookeeper-server-start
    mkdir -p "$VOLUME"/{data,log}
    printf %s "$ID" >"$VOLUME/data/myid"
    {
        printf '%s\n' "dataDir=$VOLUME/data" "dataLogDir=$VOLUME/log" clientPort=2181 tickTime=2000 initLimit=10 syncLimit=5 \
            maxClientCnxns=60 autopurge.{snapRetainCount=3,purgeInterval=24}
        for id in $(seq "$REPLICAS"); do printf '\nserver.%s=%s:2888:3888\n' "$id" "$(pod_name "$id")"; done
    } | sed "s/$(pod_name "$ID")/0.0.0.0/" >zookeeper.properties
    KAFKA_JMX_OPTS=$(echo -Dcom.sun.management.jmxremote{=true,.{authenticate,ssl,local.only}=false,{.rmi,}.port=5555})
    export KAFKA_JMX_OPTS KAFKA_HEAP_OPTS='-Xms512M -Xmx512M' JMX_PORT=5555
    exec zookeeper-server-start "$PWD/zookeeper.properties"
}

# The chart has no probes, and the image does not whitelist ruok.
is_ready() { [[ $(word srvr) ]]; }

rejects_daemon_mode() { zookeeper-server-start -daemon zookeeper.properties 2>&1 | grep 'zkServer.sh start FILE'; }
