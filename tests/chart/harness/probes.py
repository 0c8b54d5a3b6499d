"""Startup, liveness and readiness probes."""

import contextlib
import http.client
import socket
import ssl

# The kubelet does not verify certificates.
INSECURE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
INSECURE.check_hostname = False
INSECURE.verify_mode = ssl.CERT_NONE


def results(container, probe, ended):
    """Probes until `ended` is set. Yields True or False whenever that threshold is reached."""
    last, count = None, 0
    delay = probe.get("initialDelaySeconds", 0)
    while not ended.wait(delay):
        result = succeeds(container, probe)
        last, count = result, count + 1 if result == last else 1
        if count >= probe["successThreshold" if result else "failureThreshold"]:
            yield result
        delay = probe["periodSeconds"]


def succeeds(container, probe):
    timeout = probe["timeoutSeconds"]
    try:
        if "exec" in probe:
            return container.exec(probe["exec"]["command"], timeout=timeout).returncode == 0
        action = probe.get("httpGet") or probe["tcpSocket"]
        ports = {port.get("name"): port["containerPort"] for port in container.spec.get("ports", [])}
        address = (container.pod.address, ports[action["port"]] if isinstance(action["port"], str) else action["port"])
        if "tcpSocket" in probe:
            socket.create_connection(address, timeout).close()
            return True
        if action["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(*address, timeout=timeout, context=INSECURE)
        else:
            connection = http.client.HTTPConnection(*address, timeout=timeout)
        headers = {"User-Agent": "kube-probe/1.34", "Accept": "*/*", "Connection": "close"}
        headers |= {header["name"]: header["value"] for header in action.get("httpHeaders", [])}
        with contextlib.closing(connection):
            connection.request("GET", action["path"], headers=headers)
            response = connection.getresponse()
            response.read()
            return 200 <= response.status < 400
    except (OSError, http.client.HTTPException):
        return False
