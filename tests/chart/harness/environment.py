"""Resolves a container's references to ConfigMaps, Secrets, services and its own pod."""

import base64
import re

from .network import host_port


class Missing(Exception):
    """A referenced object or key does not exist. The kubelet retries."""


def contents(pod, kind, name, is_optional):
    """Returns the data of a ConfigMap or Secret, as bytes."""
    item = (pod.cluster.secrets if kind == "secret" else pod.cluster.config_maps).get(pod.namespace, name)
    if item is None:
        if is_optional:
            return {}
        raise Missing(f"{kind} {name} not found")
    decode = base64.b64decode if kind == "secret" else str.encode
    binary = {key: base64.b64decode(value) for key, value in item.get("binaryData", {}).items()}
    return binary | {key: decode(value) for key, value in item.get("data", {}).items()}


def field(pod, path):
    """Returns a value of the downward API."""
    if match := re.fullmatch(r"metadata\.(labels|annotations)\['(.*)'\]", path):
        return pod.object["metadata"].get(match[1], {}).get(match[2], "")
    return {
        "metadata.name": pod.name,
        "metadata.namespace": pod.namespace,
        "metadata.uid": pod.uid,
        "spec.nodeName": pod.spec["nodeName"],
        "spec.serviceAccountName": pod.spec["serviceAccountName"],
        "status.podIP": pod.address,
        "status.podIPs": pod.address,
        "status.hostIP": pod.cluster.network.gateway,
    }[path]


def variables(pod, container):
    links, result = service_links(pod), {}
    for source in container.get("envFrom", []):
        kind = "secret" if "secretRef" in source else "configMap"
        reference = source[f"{kind}Ref"]
        for key, value in contents(pod, kind, reference["name"], reference.get("optional")).items():
            result[source.get("prefix", "") + key] = value.decode()
    for variable in container.get("env", []):
        source = variable.get("valueFrom")
        if source is None:
            result[variable["name"]] = expand(variable.get("value", ""), links | result)
        elif "fieldRef" in source:
            result[variable["name"]] = field(pod, source["fieldRef"]["fieldPath"])
        else:
            kind = "secret" if "secretKeyRef" in source else "configMap"
            reference = source[f"{kind}KeyRef"]
            data = contents(pod, kind, reference["name"], reference.get("optional"))
            if reference["key"] in data:
                result[variable["name"]] = data[reference["key"]].decode()
            elif not reference.get("optional"):
                raise Missing(f"key {reference['key']} not found in {kind} {reference['name']}")
    return links | result


def expand(text, values):
    """Replaces `$(NAME)` if the variable is defined, and `$$` with `$`."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda match: "$" if match[0] == "$$" else values.get(match[1], match[0]), text)


def service_links(pod):
    services = [pod.cluster.services.get("default", "kubernetes")]
    if pod.spec.get("enableServiceLinks", True):
        services += pod.cluster.services.all(pod.namespace)
    result = {}
    for service in filter(None, services):
        name, address = service["metadata"]["name"].upper().replace("-", "_"), service["spec"]["clusterIP"]
        for port in reversed(service["spec"]["ports"]) if address != "None" else []:
            number, url = str(port["port"]), f"tcp://{host_port(address, port['port'])}"
            result |= {f"{name}_SERVICE_HOST": address, f"{name}_SERVICE_PORT": number, f"{name}_PORT": url}
            suffixes = {"": url, "_PROTO": "tcp", "_PORT": number, "_ADDR": address}
            result |= {f"{name}_PORT_{number}_TCP{suffix}": value for suffix, value in suffixes.items()}
            if "name" in port:
                result[f"{name}_SERVICE_PORT_{port['name'].upper().replace('-', '_')}"] = number
    return result
