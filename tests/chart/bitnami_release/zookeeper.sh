#!/bin/bash
# Stands in for the scripts of Bitnami's ZooKeeper image, with the users `app` and `zk`.
set -eu
case $0 in
*/healthcheck.sh)
    # Bitnami's probe sends only `ruok`, which does not wait for the server to join.
    exec 3<>/dev/tcp/127.0.0.1/2181
    printf srvr >&3
    exec timeout 10 grep -q Mode: <&3
    ;;
esac
data=/bitnami/zookeeper/data secrets=/opt/bitnami/zookeeper/secrets module=org.apache.zookeeper.server.auth.DigestLoginModule
mkdir -p $data
[[ -e $data/myid ]] || echo $((${HOSTNAME##*-} + 1)) >$data/myid
cat >/tmp/zoo.cfg <<END
dataDir=$data
clientPort=2181
tickTime=2000
initLimit=10
syncLimit=5
reconfigEnabled=$([[ ${ZOO_RECONFIG_ENABLED-} == yes ]] && echo true || echo false)
admin.enableServer=false
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
END
# A single replica is a standalone server.
read -r -a servers <<<"$ZOO_SERVERS"
if ((${#servers[@]} > 1)); then
    for server in "${servers[@]}"; do
        echo "server.${server##*::}=${server%::*};2181" >>/tmp/zoo.cfg
    done
fi
cat >/tmp/jaas.conf <<END
Server { $module required user_app="$(<$secrets/server-password)"; };
QuorumServer { $module required user_zk="$(<$secrets/quorum-server-password)"; };
QuorumLearner { $module required username="zk" password="$(<$secrets/quorum-learner-password)"; };
END
cd /peers/zookeeper
exec /peers/java/bin/java -Xmx256m -XX:TieredStopAtLevel=1 -cp "$(paste -sd: classpath)" -Dzookeeper.electionPortBindRetry=0 \
    -Djava.security.auth.login.config=/tmp/jaas.conf org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg
