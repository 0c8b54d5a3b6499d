# shellcheck shell=bash
# The Pravega operator. Pods register as observers, promote themselves in the readiness probe, and leave in the preStop hook.

config=$VOLUME/conf/zoo.cfg
size_node=/zookeeper-operator/zk

start() {
    replace_script zkServer.sh
    local last_line=dynamicConfigFile=$VOLUME/zoo.cfg.dynamic
    if [[ -f $config ]]; then
        # The image relies on the server to keep dynamicConfigFile in the last line.
        last_line=$(tail -n 1 "$config")
    elif [[ $ENDPOINTS ]]; then
        until ensemble reconfig --add "$(own_line observer)" >members; do sleep 0.1; done
        grep '^server\.' members >"$VOLUME/zoo.cfg.dynamic"
    else
        own_line participant >"$VOLUME/zoo.cfg.dynamic"
    fi
    echo "$ID" >"$VOLUME/myid"
    mkdir -p "$VOLUME/conf"
    # The first three settings are the manual's addition.
    printf '%s\n' >"$config" admin.serverAddress=0.0.0.0 admin.{snapshot,restore}.enabled=false admin.serverPort=8080 \
        '4lw.commands.whitelist=cons, envi, conf, crst, srvr, stat, mntr, ruok' \
        "dataDir=$VOLUME" standaloneEnabled=false reconfigEnabled=true skipACL=yes quorumListenOnAllIPs=false \
        metricsProvider.{className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider,httpPort=7000,exportJvmInfo=true} \
        tickTime=2000 initLimit=10 syncLimit=2 minSessionTimeout=4000 maxSessionTimeout=40000 \
        globalOutstandingLimit=1000 maxCnxns=0 maxClientCnxns=60 preAllocSize=65536 snapCount=10000 commitLogCount=500 \
        snapSizeLimitInKb=4194304 autopurge.{snapRetainCount=3,purgeInterval=1} "$last_line"
    ZOOCFGDIR=$VOLUME/conf exec zkServer.sh --config "$VOLUME/conf" start-foreground
}

is_ready() {
    [[ $(word ruok) == imok ]]
    # Stands in for the probe's initial delay.
    word srvr | grep Mode:
    case $(grep "server.$ID=" "$(sed -n 's/^dynamicConfigFile=//p' "$config")") in
    *participant*) ;;
    *observer*)
        ensemble reconfig --remove "$ID"
        false
        ;;
    *)
        # The image does this in the same probe, a second after the removal.
        word srvr | grep 'Mode: follower'
        ensemble reconfig --add "$(own_line participant)"
        ;;
    esac
}

terminate() {
    # The hook waits until only local clients are connected.
    [[ $(word cons | grep -cv -e '^$' -e /127.0.0.1:) == 0 ]]
    local size
    size=$(ensemble get $size_node)
    if ((${size#*=} < ID)); then ensemble reconfig --remove "$ID"; fi
    # The start script forwards no signals. The hook finds the server by searching the process list for zoo.cfg.
    grep -q zoo.cfg "/proc/$PID/cmdline"
    kill "$PID"
}

initialize() {
    for node in /writes /zookeeper-operator $size_node; do zk stat "$node" || zk create "$node"; done
    record_size
}

monitor() {
    word mntr | grep zk_server_state
    http_get "$(pod_name "$ID")" 7000 /metrics | grep znode_count
    http_get "$(pod_name "$ID")" 8080 /commands/ruok | grep ruok
}

record_size() { zk set $size_node "CLUSTER_SIZE=$REPLICAS"; }
ensemble() { "$QUORATE" zk --servers "${ENDPOINTS:-localhost:2181}" "$@"; }
own_line() { echo "server.$ID=$(pod_name "$ID").cluster.local:2888:3888:$1;2181"; }
