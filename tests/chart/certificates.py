"""A certificate authority, made with the openssl command."""

import secrets
import subprocess


class Authority:
    def __init__(self, directory):
        self.directory = directory / f"ca-{secrets.token_hex(4)}"
        self.directory.mkdir(parents=True)
        self.cert, self.key = self.request("ca", "-subj", f"/CN={self.directory.name}")

    def issue(self, *hosts):
        """Returns the paths of a certificate for servers and clients, and of its key. Like the chart's, it has no common name."""
        extensions = [
            "basicConstraints=CA:FALSE",
            "extendedKeyUsage=serverAuth,clientAuth",
            "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts),
        ]
        options = [word for extension in extensions for word in ["-addext", extension]]
        return self.request(secrets.token_hex(4), "-subj", "/O=test", "-CA", self.cert, "-CAkey", self.key, *options)

    def request(self, name, *options):
        cert, key = self.directory / f"{name}.crt", self.directory / f"{name}.key"
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 90".split()
        subprocess.run([*command, "-out", cert, "-keyout", key, *options], check=True, capture_output=True)
        return cert, key
