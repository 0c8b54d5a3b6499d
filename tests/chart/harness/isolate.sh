#!/bin/bash
# Usage: isolate.sh COMMAND...
#
# Runs a command in private network, mount, PID, IPC, UTS and cgroup namespaces, where a kubelet cannot change the host.
# There is no route to the outside, and no process outlives the command.
set -euo pipefail

if [[ $1 != --inside ]]; then
    hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || {
        echo "cannot isolate the cluster: mount a cgroup2 hierarchy" >&2
        exit 1
    }
    group=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/quorate-chart-$$
    mkdir "$group"
    trap 'sleep 1; find "$group" -depth -type d -delete' EXIT
    # With a trap, the shell waits for the command before it removes the cgroup.
    trap 'exit 1' INT TERM
    (
        echo $BASHPID >"$group/cgroup.procs"
        exec unshare --net --mount --pid --ipc --uts --cgroup --fork --kill-child --mount-proc "$0" --inside "$@"
    )
    exit
fi
[[ $$ == 1 ]]
shift

hostname node
unset "${!http@}" "${!HTTP@}" all_proxy ALL_PROXY
for directory in /run /var/lib /var/log; do
    mount -t tmpfs -o mode=755 none $directory
done
private=/run/isolated
mkdir -p $private/bin

# No program may load a kernel module or open the kernel's log.
ln -s /bin/false $private/bin/modprobe
PATH=$private/bin:$PATH
mkfifo $private/kmsg
exec 9<>$private/kmsg
mount --bind $private/kmsg /dev/kmsg

# Only the private cgroup and the network namespace's own sysctls stay writable.
mount -t sysfs -o ro none /sys
mount -t cgroup2 none /sys/fs/cgroup
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys

# The kubelet requires these global sysctls. It reads them from plain files.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    name=${setting%=*}
    echo "${setting#*=}" >"$private/${name##*/}"
    mount --bind "$private/${name##*/}" "/proc/sys/$name"
done
mount --make-rshared /

# Without `exec`, because this shell must reap containerd's shims.
"$@"
exit
