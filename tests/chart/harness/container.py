"""One container of a pod, through all its restarts."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from . import images, probes
from .api import byte_count, timestamp
from .environment import expand, variables

RUNTIME = [sys.executable, "-E", "-S", "-B", str(Path(__file__).with_name("runtime.py"))]


class Container:
    def __init__(self, pod, spec, restart_policy):
        self.pod, self.spec, self.restart_policy = pod, spec, restart_policy
        self.name = spec["name"]
        self.image = images.find(pod.cluster.images, spec["image"])
        self.directory = pod.directory / "containers" / self.name
        (self.directory / "scratch").mkdir(parents=True)
        self.log = pod.log_prefix.with_name(f"{pod.log_prefix.name}.{self.name}.log")
        self.log.touch()
        # The container's user may open /dev/stdout.
        self.log.chmod(0o666)
        self.process = self.pid = self.exit_code = None
        self.state, self.last_state = {"waiting": {"reason": "ContainerCreating"}}, {}
        self.is_started = self.is_ready = self.is_finished = False
        self.starts, self.next_start = 0, 0
        # Times at which the readiness probe failed the container, unless the pod was being deleted.
        self.lapses = []
        self.ended = threading.Event()

    def step(self, may_start=True):
        """Notices an exit, and starts the container when it is due."""
        if self.process and self.process.poll() is not None:
            self.on_exit()
        if may_start and not self.process and not self.is_finished and time.monotonic() >= self.next_start:
            self.start()

    def start(self):
        spec, pid_file = self.directory / "spec.json", self.directory / "pid"
        spec.write_text(json.dumps(self.runtime_spec() | {"pid_file": str(pid_file)}))
        pid_file.unlink(missing_ok=True)
        with open(self.log, "a") as log:
            process = subprocess.Popen([*RUNTIME, "run", spec], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while not pid_file.exists() and process.poll() is None:
            time.sleep(0.02)
        self.pid, self.process, self.ended = int(pid_file.read_text()), process, threading.Event()
        self.starts += 1
        self.state = {"running": {"startedAt": timestamp()}}
        self.pod.event(f"started container {self.name}")
        self.pod.cluster.spawn(self.probe, self.ended)
        if limit := self.spec["resources"].get("limits", {}).get("memory"):
            self.pod.cluster.spawn(self.limit_memory, byte_count(limit), self.ended)

    def runtime_spec(self):
        pod, image = self.pod, self.image
        security = pod.security | self.spec.get("securityContext", {})
        user, group = security.get("runAsUser", image.user), security.get("runAsGroup", 0)
        if user == 0:
            raise ValueError(f"container {self.name} would run as root")
        values = variables(pod, self.spec)
        command, arguments = ([expand(word, values) for word in self.spec.get(key, [])] for key in ["command", "args"])
        is_read_only = security.get("readOnlyRootFilesystem", False)
        mounts = [(f"/etc/{name}", pod.directory / name, True) for name in ["hosts", "hostname", "resolv.conf"]]
        mounts += [(target, Path(source).resolve(), True) for target, source in image.files.items()]
        mounts += map(self.mount, self.spec.get("volumeMounts", []))
        return {
            "command": command + arguments if command else image.entrypoint + (arguments or image.arguments),
            "environment": {"HOME": "/", "HOSTNAME": pod.hostname} | image.environment | values,
            "directory": self.spec.get("workingDir", image.directory),
            "user": user,
            "group": group,
            "groups": [group, *security.get("supplementalGroups", []), security.get("fsGroup", group)],
            "hostname": pod.hostname,
            "network": f"/run/netns/{pod.sandbox}",
            "root": str(image.root),
            "read_only": is_read_only,
            "scratch": str(self.directory / "scratch"),
            "mounts": [(target, str(source), read_only) for target, source, read_only in mounts],
        }

    def mount(self, mount):
        volume = self.pod.volumes[mount["name"]]
        path = volume.path / mount.get("subPath", "")
        if not path.exists():
            path.mkdir(parents=True)
            path.chmod(volume.path.stat().st_mode)
        # Resolving a subPath pins the current version of a ConfigMap or Secret, as in Kubernetes.
        return mount["mountPath"], path.resolve(), volume.is_read_only or mount.get("readOnly", False)

    def on_exit(self):
        self.ended.set()
        self.exit_code, self.process = self.process.returncode, None
        self.pod.event(f"container {self.name} exited with status {self.exit_code}")
        reason = "Error" if self.exit_code else "Completed"
        state = {"terminated": {"exitCode": self.exit_code, "reason": reason, "finishedAt": timestamp()} | self.state["running"]}
        self.is_started = self.is_ready = False
        restarts = self.restart_policy == "Always" or (self.restart_policy == "OnFailure" and self.exit_code != 0)
        if restarts and not self.pod.is_terminating:
            self.state, self.last_state = {"waiting": {"reason": "CrashLoopBackOff"}}, state
            self.next_start = time.monotonic() + (1 if self.starts == 1 else min(10 * 2 ** (self.starts - 2), 300))
        else:
            self.state, self.is_finished = state, True

    def limit_memory(self, limit, ended):
        while not ended.wait(0.2):
            if anonymous_memory(self.pid) > limit:
                self.pod.event(f"container {self.name} exceeded its memory limit")
                self.signal(signal.SIGKILL)

    def probe(self, ended):
        if "startupProbe" in self.spec and not next(probes.results(self, self.spec["startupProbe"], ended), False):
            self.fail("startup", ended)
            return
        self.is_started = True
        if "livenessProbe" in self.spec:
            self.pod.cluster.spawn(self.probe_liveness, ended)
        for result in probes.results(self, self.spec["readinessProbe"], ended) if "readinessProbe" in self.spec else [True]:
            if result != self.is_ready and not ended.is_set():
                self.is_ready = result
                if not result and not self.pod.is_terminating:
                    self.lapses.append(time.monotonic())
                self.pod.event(f"container {self.name} is {'ready' if result else 'not ready'}")

    def probe_liveness(self, ended):
        if not all(probes.results(self, self.spec["livenessProbe"], ended)):
            self.fail("liveness", ended)

    def fail(self, probe, ended):
        if not ended.is_set() and not self.pod.is_terminating:
            self.pod.event(f"container {self.name} failed its {probe} probe")
            self.stop(self.pod.spec["terminationGracePeriodSeconds"])

    def stop(self, grace_seconds):
        if not self.process:
            return
        ended, deadline = self.ended, time.monotonic() + grace_seconds
        hook = self.spec.get("lifecycle", {}).get("preStop", {})
        if "sleep" in hook:
            ended.wait(min(hook["sleep"]["seconds"], grace_seconds))
        elif "exec" in hook:
            self.exec(hook["exec"]["command"], timeout=grace_seconds)
        self.signal(signal.SIGTERM)
        # The kubelet always grants two seconds.
        if not ended.wait(max(deadline - time.monotonic(), 2)):
            self.pod.event(f"container {self.name} exceeded its grace period")
            self.signal(signal.SIGKILL)

    def signal(self, number):
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def exec(self, command, timeout, stdin=""):
        command = [*RUNTIME, "exec", self.directory / "spec.json", str(self.pid), str(timeout), *command]
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run(command, input=stdin, text=True, errors="replace", **output)

    def status(self):
        return {
            "name": self.name,
            "image": self.spec["image"],
            "imageID": self.spec["image"],
            "state": self.state,
            "lastState": self.last_state,
            "ready": self.is_ready and bool(self.process),
            "started": self.is_started and bool(self.process),
            "restartCount": max(self.starts - 1, 0),
        }


def anonymous_memory(pid):
    """Sums over the processes in the PID namespace of `pid`."""
    total = 0
    with contextlib.suppress(OSError):
        for path in Path(f"/proc/{pid}/root").glob("proc/[0-9]*/statm"):
            resident, shared = map(int, path.read_text().split()[1:3])
            total += (resident - shared) * os.sysconf("SC_PAGE_SIZE")
    return total
