"""The client matrix's driver for aetcd."""

import asyncio
from pathlib import Path

import aetcd
import grpc
from protocol import ADDRESS, CERTIFICATES, PASSWORD, USER, requests, respond, respond_error


async def execute(client, operation, key, value=None):
    try:
        if operation == "put":
            await client.put(key.encode(), value.encode())
            respond("put", key)
        elif operation == "get":
            respond("get", key, (await client.get(key.encode())).value)
        else:
            events = await client.watch(key.encode())
            respond("watch", key)
            async for _ in events:
                respond("event", key)
    except Exception as error:
        respond_error(error)


def use_tls():
    """aetcd has no TLS option, so this replaces the function that opens its channel."""
    files = (Path(CERTIFICATES, name).read_bytes() for name in ("ca.crt", "client.key", "client.crt"))
    credentials = grpc.ssl_channel_credentials(*files)
    aetcd.rpc.insecure_channel = lambda target, options: grpc.aio.secure_channel(target, credentials, options)


async def main():
    options = {}
    if CERTIFICATES:
        use_tls()
        options = {"username": USER, "password": PASSWORD}
    async with aetcd.Client(*ADDRESS.split(":"), **options) as client:
        lines = requests()
        # The event loop does not keep its tasks alive.
        tasks = []
        while words := await asyncio.to_thread(next, lines, None):
            tasks.append(asyncio.create_task(execute(client, *words)))


asyncio.run(main())
