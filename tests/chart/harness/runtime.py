"""The container runtime. The kubelet runs this file as a program.

    runtime.py run SPEC                           starts a container, writes its process id to a file, and exits with its status
    runtime.py exec SPEC PID SECONDS COMMAND...   runs a command in a container, and kills it after that time

SPEC is a JSON file from `container.Container`.
"""

import json
import os
import signal
import socket
import sys
import warnings  # noqa: F401 - os.execvpe imports it when the host's files are no longer visible

import linux

DEVICES = ["null", "zero", "full", "random", "urandom"]


def main():
    action, path, *arguments = sys.argv[1:]
    with open(path) as file:
        spec = json.load(file)
    if action == "run":
        run(spec)
    else:
        enter(spec, arguments[0], int(arguments[1]), arguments[2:])


def run(spec):
    linux.call("setns", os.open(spec["network"], os.O_RDONLY), linux.NEWNET)
    linux.call("unshare", linux.NEWPID)
    # The pipe closes when the child executes its command.
    started, starting = os.pipe()
    pid = os.fork()
    if pid == 0:
        linux.call("unshare", linux.NEWNS | linux.NEWUTS | linux.NEWIPC)
        socket.sethostname(spec["hostname"])
        mount_root(spec)
        execute(spec, spec["command"])
    os.close(starting)
    os.read(started, 1)
    with open(spec["pid_file"] + ".new", "w") as file:
        file.write(str(pid))
    os.rename(spec["pid_file"] + ".new", spec["pid_file"])
    sys.exit(linux.wait_for_exit(pid))


def enter(spec, target, seconds, command):
    for namespace in [os.open(f"/proc/{target}/ns/{kind}", os.O_RDONLY) for kind in ["net", "uts", "ipc", "pid", "mnt"]]:
        linux.call("setns", namespace, 0)
    pid = os.fork()
    if pid == 0:
        os.setsid()
        execute(spec, command)
    # This process must outlive the command. Nobody else would reap it, and the container cannot end before that.
    signal.signal(signal.SIGALRM, lambda *_: os.killpg(pid, signal.SIGKILL))
    signal.alarm(max(seconds, 1))
    sys.exit(linux.wait_for_exit(pid))


def mount_root(spec):
    os.umask(0o022)
    linux.mount(None, "/", flags=linux.REC | linux.PRIVATE)
    linux.mount("tmpfs", spec["scratch"], "tmpfs")
    upper, work, root = directories = [f"{spec['scratch']}/{name}" for name in ["upper", "work", "root"]]
    for directory in directories:
        os.mkdir(directory)
    linux.mount("overlay", root, "overlay", options=f"lowerdir={spec['root']},upperdir={upper},workdir={work}")
    # Switch first, so that absolute symbolic links in the image resolve inside the container.
    os.mkdir(f"{root}/.host")
    linux.call("pivot_root", root, f"{root}/.host")
    os.chdir("/")
    linux.mount("proc", "/proc", "proc")
    linux.mount("sysfs", "/sys", "sysfs", linux.RDONLY)
    linux.mount("tmpfs", "/dev", "tmpfs", options="mode=755")
    os.mkdir("/dev/shm")
    linux.mount("tmpfs", "/dev/shm", "tmpfs")
    for name, target in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")]:
        os.symlink(f"/proc/self/fd{target}", f"/dev/{name}")
    devices = [(f"/dev/{name}", f"/dev/{name}", False) for name in DEVICES]
    for target, source, is_read_only in sorted([*devices, *map(tuple, spec["mounts"])]):
        bind(f"/.host{source}", target, is_read_only)
    os.makedirs(spec["directory"], exist_ok=True)
    linux.call("umount2", "/.host", linux.DETACH)
    os.rmdir("/.host")
    if spec["read_only"]:
        linux.mount(None, "/", flags=linux.REMOUNT | linux.BIND | linux.RDONLY)


def bind(source, target, is_read_only):
    os.makedirs(target if os.path.isdir(source) else os.path.dirname(target), exist_ok=True)
    if not os.path.exists(target):
        os.close(os.open(target, os.O_CREAT | os.O_WRONLY))
    linux.mount(source, target, flags=linux.BIND)
    if is_read_only:
        linux.mount(None, target, flags=linux.REMOUNT | linux.BIND | linux.RDONLY)


def execute(spec, command):
    with open("/proc/sys/kernel/cap_last_cap") as file:
        for capability in range(int(file.read()) + 1):
            linux.prctl(linux.CAPBSET_DROP, capability)
    os.chdir(spec["directory"])
    os.setgroups(spec["groups"])
    os.setgid(spec["group"])
    os.setuid(spec["user"])
    linux.prctl(linux.SET_NO_NEW_PRIVS, 1)
    linux.prctl(linux.SET_PDEATHSIG, signal.SIGKILL)
    for number in [signal.SIGPIPE, signal.SIGXFSZ, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP]:
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvpe(command[0], command, spec["environment"])
    except OSError as error:
        print(f"cannot execute {command[0]}: {error}", file=sys.stderr, flush=True)
        os._exit(128)


if __name__ == "__main__":
    main()
