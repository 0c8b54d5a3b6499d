#!/bin/sh
# Replaces Debian's etcd and ZooKeeper with the package, and checks that configuration and data are preserved.
#
# `cargo xtask` runs this as root in an isolated Debian system, without a network or systemd:
# systemctl is a stub, and servers are started from their unit files.
#
#   /trial/quorate.deb      the package
#   /trial/peers            Java, ZooKeeper and etcdctl
#   /trial/originals        Debian's packages
set -eu

fail() {
    echo "FAILED: $*"
    for log in /tmp/*.log; do
        echo "-- $log"
        tail -n 20 "$log"
    done
    exit 1
}

expect() { # TEXT COMMAND…: asserts that the command prints TEXT
    expected=$1
    shift
    actual=$("$@" 2>&1) || true
    [ "$actual" = "$expected" ] || fail "$*: got '$actual', expected '$expected'"
}

retry() { # COMMAND…: retries for up to a minute
    end=$(($(date +%s) + 60))
    until "$@" >/tmp/retry.log 2>&1; do
        [ "$(date +%s)" -lt $end ] || fail "$*"
        sleep 0.2
    done
}

as_unit() { # NAME: executes the service as its unit specifies
    unit=$(find /usr/lib/systemd/system /lib/systemd/system -name "$1.service" | head -n 1)
    value() { sed -n "s/^$1=//p" "$unit"; }
    set -a
    eval "$(value Environment | sed "s/%H/$(hostname)/")"
    file=$(value EnvironmentFile | sed "s/^-//; s/%p/$1/")
    [ ! -r "$file" ] || . "$file"
    set +a
    user=$(value User)
    exec setpriv --reuid="$user" --regid="$user" --init-groups sh -c "exec $(value ExecStart | sed 's/\$\$/$/g')"
}

start() { # COMMAND…
    "$@" >"/tmp/$2.log" 2>&1 &
    server=$!
}

stop() {
    kill "$server"
    wait "$server" || true
}

java() { # CLASS ARGUMENT…: runs a Java ZooKeeper class
    cd /trial/peers/zookeeper-3.9.3
    java=/trial/peers/java/bin/java
    [ -x $java ] || java=/usr/bin/java
    # Debian's zookeeper.jar loads another version of /usr/share/java/zookeeper-jute.jar; class path order decides.
    jars=$( (grep jute classpath && grep -v jute classpath) | tr '\n' :)
    exec setpriv --reuid=zookeeper --regid=zookeeper --init-groups $java -cp "$jars" "org.apache.zookeeper.$@"
}

java_client() { # retries, because a client that connects before the server is ready gets no response
    (java ZooKeeperMain -timeout 10000 -server 127.0.0.1:12481 "$@")
}

expect_systemctl() { # CALL…: asserts the systemctl calls since the last check
    sed 's/^--[a-z]* *//; s/--[a-z]* *//g' /tmp/units | sort >/tmp/calls
    expect "$(printf '%s\n' "$@" | sort)" cat /tmp/calls
    : >/tmp/units
}

export HOME=/tmp ETCDCTL_API=3
etcdctl=/trial/peers/etcdctl-3.5.16/etcdctl

# A systemctl stub that records its calls in /tmp/units.
mkdir -p /run/systemd/system
real=$(command -v systemctl)
mv "$real" "$real.real"
cat >"$real" <<EOF
#!/bin/sh
case "\$*" in
*--root=*) exec $real.real "\$@" ;;
*is-enabled*) exec $real.real --root=/ "\$@" ;;
*is-active*) exit 3 ;;
*--version*) exec $real.real --version ;;
*start* | *stop*) echo "\$*" >>/tmp/units ;;
esac
EOF
chmod 755 "$real"
: >/tmp/units
# Container images prevent packages from starting services. Man pages are not needed.
rm -f /usr/sbin/policy-rc.d /var/lib/man-db/auto-update

install_originals() { # skips the Java dependency, and keeps the configuration
    dpkg --force-depends --force-confold --install /trial/originals/*.deb
    : >/tmp/units
}

[ -e /var/lib/dpkg/info/etcd-server.list ] || install_originals

echo "== write data with Debian's packages"
echo 'ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:12479
ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:12479' >>/etc/default/etcd
start as_unit etcd
retry $etcdctl --endpoints 127.0.0.1:12479 put greeting hello
stop

sed -i 's/^clientPort=.*/clientPort=12481/' /etc/zookeeper/conf/zoo.cfg
echo 'JAVA_OPTS="$JAVA_OPTS -Dzookeeper.extendedTypesEnabled=true"' >>/etc/default/zookeeper
start java server.quorum.QuorumPeerMain /etc/zookeeper/conf/zoo.cfg
retry java_client create /greeting hello
stop

echo "== install Quorate"
if [ "${1:-}" = apt ]; then
    apt-get --yes install /trial/quorate.deb
else
    dpkg --remove etcd-server zookeeperd zookeeper
    dpkg --install /trial/quorate.deb
fi
expect_systemctl "stop etcd.service" "start etcd.service" "start zookeeper.service"
needed=$(grep -aoE 'GLIBC_2\.[0-9]+' /usr/bin/quorate | sort -uV | tail -n 1)
case $(dpkg-query --show --showformat '${Depends}' quorate) in
*"libc6 (>= ${needed#GLIBC_})"*) ;;
*) fail "the package does not depend on the libc6 version for $needed" ;;
esac
expect "" systemd-analyze verify --man=no /usr/lib/systemd/system/etcd.service /usr/lib/systemd/system/zookeeper.service

echo "== configuration and data are preserved"
start as_unit etcd
retry $etcdctl --endpoints 127.0.0.1:12479 endpoint health
expect hello $etcdctl --endpoints 127.0.0.1:12479 get --print-value-only greeting
stop
start as_unit zookeeper
retry quorate zk --servers 127.0.0.1:12481 ls /
expect hello quorate zk --servers 127.0.0.1:12481 get /greeting
stop
grep -q extendedTypesEnabled /tmp/zookeeper.log || fail "JAVA_OPTS were not read"

echo "== purge the replaced packages"
dpkg --purge etcd-server zookeeperd zookeeper
start as_unit etcd
retry $etcdctl --endpoints 127.0.0.1:12479 endpoint health
expect hello $etcdctl --endpoints 127.0.0.1:12479 get --print-value-only greeting
stop
start as_unit zookeeper
retry quorate zk --servers 127.0.0.1:12481 get /greeting
stop

echo "== roll back"
setpriv --reuid=etcd --regid=etcd --init-groups quorate to-etcd /var/lib/etcd/default
dpkg --remove quorate
install_originals
dpkg --purge quorate
expect enabled systemctl is-enabled etcd
start as_unit etcd
retry $etcdctl --endpoints 127.0.0.1:12479 endpoint health
expect hello $etcdctl --endpoints 127.0.0.1:12479 get --print-value-only greeting
stop
start java server.quorum.QuorumPeerMain /etc/zookeeper/conf/zoo.cfg
retry java_client get /greeting
stop

echo "== upgrade, removal, purge"
dpkg --remove etcd-server zookeeperd zookeeper
dpkg --install /trial/quorate.deb
: >/tmp/units
dpkg --install /trial/quorate.deb
expect_systemctl "restart etcd.service" "restart zookeeper.service"
dpkg --remove quorate
expect_systemctl "stop etcd.service" "stop zookeeper.service"
[ -d /var/lib/etcd/default ] && [ -e /etc/default/etcd ] && [ -e /etc/zookeeper/conf/zoo.cfg ] || fail "removal deleted data or configuration"
install -d -o zookeeper /var/lib/zookeeper/version-2 # the dataDir of the trial is elsewhere
echo 7 >/etc/zookeeper/conf/myid
ln -sf /etc/zookeeper/conf/myid /var/lib/zookeeper/myid
dpkg --purge quorate
for path in /etc/default/etcd /etc/default/zookeeper /etc/zookeeper; do
    [ ! -e $path ] || fail "$path was not purged"
done
[ -d /var/lib/etcd/default/member ] && [ -d /var/lib/zookeeper/version-2 ] || fail "the purge deleted data"
expect etcd stat -c %U /var/lib/etcd/default
expect zookeeper stat -c %U /var/lib/zookeeper/version-2
expect 7 cat /var/lib/zookeeper/myid
rm -r /var/lib/etcd/default /var/lib/zookeeper/*
dpkg --install /trial/quorate.deb
dpkg --purge quorate
[ ! -e /var/lib/etcd ] && [ ! -e /var/lib/zookeeper ] || fail "the purge kept empty directories"
expect "" getent passwd etcd zookeeper
: >/tmp/units

echo "== fresh installation"
dpkg --install /trial/quorate.deb
expect_systemctl
expect disabled systemctl is-enabled etcd
expect disabled systemctl is-enabled zookeeper
start as_unit etcd
retry quorate put greeting hello
expect hello /usr/bin/etcdctl get --print-value-only greeting
stop
/usr/bin/etcdutl defrag --data-dir /var/lib/etcd/default
start as_unit zookeeper
retry quorate zk create /greeting hello
stop
dpkg --purge quorate
expect_systemctl "stop etcd.service" "stop zookeeper.service"

echo "== without systemd"
rm -r /run/systemd/system
dpkg --install /trial/quorate.deb
dpkg --purge quorate
expect_systemctl
echo "== passed"
