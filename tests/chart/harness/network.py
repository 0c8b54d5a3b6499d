"""The node's network, with either IPv4 or IPv6. Its default route leads nowhere."""

from pathlib import Path

from .programs import run


class Network:
    def __init__(self, ipv6):
        self.ipv6 = ipv6
        self.node = "fd00:10:99::1" if ipv6 else "10.99.0.1"
        self.pods = "fd00:10:244::/64" if ipv6 else "10.244.0.0/16"
        self.services = "fd00:10:96::/112" if ipv6 else "10.96.0.0/16"
        self.anywhere = "::/0" if ipv6 else "0.0.0.0/0"

        sysctls = {"ipv6/conf/all/forwarding": "1", "ipv6/conf/default/accept_dad": "0"} if ipv6 else {"ipv4/ip_forward": "1"}
        for name, value in sysctls.items():
            Path("/proc/sys/net", name).write_text(value)

        script = f"""link set lo up
            link add eth0 type veth peer name nowhere
            address add {self.node}/{64 if ipv6 else 24} dev eth0
            link set eth0 up
            link set nowhere up
            route add {self.anywhere} dev eth0\n"""
        run("ip", "-batch", "-", stdin=script)


def host_port(address, port):
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
