# Writes ZooKeeper's JAAS file. The passwords can come from existing Secrets, which Helm cannot read.
# Usage: bash jaas.sh DIRECTORY_OF_PASSWORDS OUTPUT
set -euo pipefail
secrets=$1

# Prints a JAAS string. `${` would start a system property, so its brace comes from the property quorate.brace.
quote() {
    local text=${1//'\'/'\\'}
    text=${text//'"'/'\"'}
    text=${text//$'\n'/'\n'}
    text=${text//$'\r'/'\r'}
    text=${text//'${'/'$${quorate.brace}'}
    printf '"%s"' "$text"
}

# Prints the section that accepts users, and the section with the pod's own credentials.
sections() {
    local server_section=$1 client_section=$2 own_user=$3 own_key=$4 other_users=$5 other_key=$6
    local -A passwords
    local -a names values
    local index user
    passwords[$own_user]=$(<"$secrets/$own_key")
    if [[ -n $other_users ]]; then
        IFS=',; ' read -r -a names <<<"$other_users"
        IFS=',; ' read -r -a values <<<"$(<"$secrets/$other_key")"
        if ((${#names[@]} != ${#values[@]})); then
            echo "the Secret's key $other_key has ${#values[@]} passwords for the ${#names[@]} users $other_users" >&2
            exit 1
        fi
        for index in "${!names[@]}"; do
            passwords[${names[index]}]=${values[index]}
        done
    fi
    echo "$server_section { org.apache.zookeeper.server.auth.DigestLoginModule required"
    for user in "${!passwords[@]}"; do
        if [[ -z ${passwords[$user]} ]]; then
            echo "the password of the user $user is empty: set it in the Secret" >&2
            exit 1
        fi
        printf '    user_%s=%s\n' "$user" "$(quote "${passwords[$user]}")"
    done
    echo "; };"
    echo "$client_section { org.apache.zookeeper.server.auth.DigestLoginModule required"
    printf '    username="%s" password=%s; };\n' "$own_user" "$(quote "${passwords[$own_user]}")"
}

{
    if [[ -n ${SASL_CLIENT_USER-} ]]; then
        sections Server Client "$SASL_CLIENT_USER" client-password "${SASL_CLIENT_USERS-}" server-password
    fi
    if [[ -n ${SASL_QUORUM_USER-} ]]; then
        sections QuorumServer QuorumLearner "$SASL_QUORUM_USER" quorum-learner-password \
            "${SASL_QUORUM_USERS-}" quorum-server-password
    fi
} >"$2"
