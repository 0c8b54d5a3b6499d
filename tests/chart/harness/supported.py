"""The pod fields that the stand-in for the kubelet supports. Any other is an error, because ignoring it could hide a bug."""

ANY = object()


def fields(names, **nested):
    return dict.fromkeys(names.split(), ANY) | nested


# Only two settings are accepted without being applied: the seccomp profile, which the restricted Pod Security level requires, and
# a CPU limit, which only slows a container down.
SECURITY = fields("runAsUser runAsGroup runAsNonRoot", seccompProfile={"type": ["RuntimeDefault"]}, seLinuxOptions={})
PROBE = fields(
    "exec initialDelaySeconds periodSeconds timeoutSeconds successThreshold failureThreshold",
    httpGet=fields("path port scheme httpHeaders"),
    tcpSocket=fields("port"),
)
CONTAINER = fields(
    "name image imagePullPolicy command args workingDir envFrom terminationMessagePath terminationMessagePolicy",
    env=fields("name value", valueFrom=fields("fieldRef configMapKeyRef secretKeyRef")),
    ports=fields("name containerPort", protocol=["TCP"]),
    resources=fields("requests", limits=fields("cpu memory")),
    volumeMounts=fields("name mountPath readOnly subPath"),
    startupProbe=PROBE,
    livenessProbe=PROBE,
    readinessProbe=PROBE,
    lifecycle=fields("", preStop=fields("exec sleep")),
    securityContext=SECURITY
    | fields("readOnlyRootFilesystem", allowPrivilegeEscalation=[False], privileged=[False], capabilities={"drop": ["ALL"]}),
)
DOWNWARD_API = fields("defaultMode", items=fields("path mode fieldRef"))
POD = fields(
    # The API server and the scheduler apply these.
    "affinity topologySpreadConstraints nodeSelector tolerations nodeName schedulerName priority priorityClassName "
    "preemptionPolicy serviceAccount serviceAccountName automountServiceAccountToken "
    # The kubelet applies these. No image is pulled.
    "restartPolicy terminationGracePeriodSeconds hostname subdomain enableServiceLinks imagePullSecrets",
    dnsPolicy=["ClusterFirst"],
    securityContext=SECURITY
    | fields("fsGroup fsGroupChangePolicy supplementalGroups", supplementalGroupsPolicy=["Merge", "Strict"]),
    initContainers=CONTAINER,
    containers=CONTAINER,
    volumes=fields(
        "name persistentVolumeClaim configMap secret",
        emptyDir=fields("sizeLimit", medium=["Memory"]),
        downwardAPI=DOWNWARD_API,
        projected=fields("defaultMode", sources=fields("configMap secret serviceAccountToken", downwardAPI=DOWNWARD_API)),
    ),
)


def unsupported(value, schema=POD, path="spec"):
    """Yields the path of each unsupported field or value."""
    if schema is ANY:
        return
    if isinstance(value, list):
        for item in value:
            yield from unsupported(item, schema, path)
    elif isinstance(schema, list):
        if value not in schema:
            yield f"{path}={value}"
    else:
        for name, item in value.items():
            if name in schema:
                yield from unsupported(item, schema[name], f"{path}.{name}")
            else:
                yield f"{path}.{name}"
