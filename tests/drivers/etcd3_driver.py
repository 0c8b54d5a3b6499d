"""The client matrix's driver for Python's etcd3. Its calls block, so each request has a thread."""

import threading

import etcd3
from protocol import ADDRESS, CERTIFICATES, PASSWORD, USER, requests, respond, respond_error


def execute(operation, key, value=None):
    try:
        if operation == "put":
            client.put(key, value)
            respond("put", key)
        elif operation == "get":
            respond("get", key, client.get(key)[0])
        else:
            events, _ = client.watch(key)
            respond("watch", key)
            for _ in events:
                respond("event", key)
    except Exception as error:
        respond_error(error)


options = {}
if CERTIFICATES:
    options = {
        "ca_cert": f"{CERTIFICATES}/ca.crt",
        "cert_cert": f"{CERTIFICATES}/client.crt",
        "cert_key": f"{CERTIFICATES}/client.key",
        "user": USER,
        "password": PASSWORD,
    }
client = etcd3.client(*ADDRESS.split(":"), **options)
for words in requests():
    threading.Thread(target=execute, args=words, daemon=True).start()
