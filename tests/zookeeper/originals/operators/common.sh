# shellcheck shell=bash
# Read before each script in a pod. An operator's file defines `start`, which must exec the server, and may override the hooks.
#
#   ID, REPLICAS, PORT   the server ID, the desired number of servers, and the plaintext client port
#   VOLUME, SECRETS      the pod's persistent directory, and one that all pods share
#   SERVICE, ENDPOINTS   the headless service's name, and the client addresses of the other pods
#   PID                  the container's process

mount --no-mtab --bind ../hosts /etc/hosts
PATH=$PWD/bin:$PATH

# Hooks.

is_ready() { [[ $(word ruok) == imok ]]; }
# Whether DNS may publish the pod's address.
is_publishable() { is_ready; }
is_leader() { word srvr | grep -x 'Mode: leader'; }
# Runs once, after the installation.
initialize() { zk stat /writes || zk create /writes; }
# Checks the interfaces that the deployment exposes for monitoring.
monitor() { word srvr | grep -E '^Mode: (standalone|leader|follower)$'; }
terminate() { kill "$PID"; }

# Helpers.

has_all_voters() { ((REPLICAS == 1 || $(zk config | grep -c :participant) == REPLICAS)); }
zk() { "$QUORATE" zk --servers "127.0.0.1:$PORT" "$@"; }
pod_name() { echo "zk-$(($1 - 1)).$SERVICE"; }
replace_script() { ln -s "$QUORATE" "bin/$1"; }
word() { send localhost "$PORT" "$1\n"; }
http_get() { send "$1" "$2" "GET $3 HTTP/1.1\r\nHost: $1\r\nConnection: close\r\n\r\n"; }
keytool() { "$KEYTOOL" -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC "$@" -noprompt; }

send() (
    exec 3<>"/dev/tcp/$1/$2" || exit
    printf %b "$3" >&3
    timeout 10 cat <&3
)

create_ca() { openssl req -x509 -newkey rsa:2048 -nodes -subj "$1" -keyout ca.key -out ca.crt 2>/dev/null; }

# Arguments: file name, subject, extensions. The certificates share a key, because RSA keys are slow to generate.
issue() {
    [[ -f shared.key ]] || openssl genrsa -out shared.key 2048
    cp shared.key "$1.key"
    openssl req -new -subj "$2" -key "$1.key" |
        openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -extfile <(echo "$3") -out "$1.crt"
}
