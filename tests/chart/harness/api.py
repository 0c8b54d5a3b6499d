"""A client of the Kubernetes API."""

import http.client
import json
import ssl
import threading
import time


class ApiError(Exception):
    def __init__(self, status, message):
        super().__init__(f"{status} {message}")
        self.status = status


class Api:
    def __init__(self, host, port, ca_file, token):
        self.address = (host, port)
        self.context = ssl.create_default_context(cafile=ca_file)
        self.token = token
        self.local = threading.local()

    def get(self, path):
        """Returns None if the object does not exist."""
        return self.request("GET", path, tolerate=[404])

    def create(self, path, body):
        return self.request("POST", path, body)

    def request(self, method, path, body=None, tolerate=()):
        if not hasattr(self.local, "connection"):
            self.local.connection = self.connect(timeout=90)
        try:
            response = self.send(self.local.connection, method, path, body)
        except (OSError, http.client.HTTPException):
            # The server closes idle connections.
            self.local.connection.close()
            response = self.send(self.local.connection, method, path, body)
        text = response.read()
        if response.status in tolerate:
            return None
        if response.status >= 300:
            raise ApiError(response.status, f"{method} {path}: {text.decode()}")
        return json.loads(text) if response.getheader("Content-Type") == "application/json" else text

    def connect(self, timeout=None):
        return http.client.HTTPSConnection(*self.address, context=self.context, timeout=timeout)

    def send(self, connection, method, path, body=None):
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection.request(method, path, body and json.dumps(body), headers)
        return connection.getresponse()


class Informer:
    """A cache of all objects of one kind, by namespace and name. `objects` is replaced on each change, never modified."""

    def __init__(self, api, path, on_change):
        self.api, self.path, self.on_change = api, path, on_change
        self.objects = {}

    def get(self, namespace, name):
        return self.objects.get((namespace, name))

    def all(self, namespace=None):
        return [item for (its_namespace, _), item in self.objects.items() if namespace in (None, its_namespace)]

    def follow(self):
        while True:
            listing = self.api.get(self.path)
            self.objects = {key(item): item for item in listing["items"]}
            for item in listing["items"]:
                self.on_change(item)

            path = f"{self.path}&watch=true&resourceVersion={listing['metadata']['resourceVersion']}"
            for line in self.api.send(self.api.connect(), "GET", path):
                event = json.loads(line)
                if event["type"] == "ERROR":
                    break
                objects = {**self.objects, key(event["object"]): event["object"]}
                if event["type"] == "DELETED":
                    del objects[key(event["object"])]
                self.on_change(event["object"])
                self.objects = objects
            time.sleep(0.1)


def key(item):
    return item["metadata"].get("namespace"), item["metadata"]["name"]


def is_ready(item):
    """Whether a pod or a node has the condition Ready."""
    return any(it["type"] == "Ready" and it["status"] == "True" for it in item["status"].get("conditions", []))
