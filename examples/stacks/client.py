"""Orders an item, and prints a line for each answer: its status, whether it is a replay, and the charge.

usage: client.py http|grpc|grpc-retrying ADDRESS ITEM COPIES [KEY]...
"""

import json
import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

Answer = tuple[str, str, str]

RETRY_POLICY = {
    "maxAttempts": 5,
    "initialBackoff": "0.2s",
    "maxBackoff": "5s",
    "backoffMultiplier": 2,
    "retryableStatusCodes": ["UNAVAILABLE"],
}

protocol, address, item, copies, *keys = sys.argv[1:]
headers = [("idempotency-key", key) for key in keys]
headers += [(name.lower(), os.environ[name]) for name in ("TRACEPARENT", "TRACESTATE") if name in os.environ]


def post(_copy: int) -> Answer:
    connection = HTTPConnection(address, timeout=120)
    connection.request("POST", "/charges", json.dumps(item), dict(headers, **{"content-type": "application/json"}))
    response = connection.getresponse()
    status, charge = ("OK", json.load(response)) if response.status == 201 else (str(response.status), "-")
    return status, response.getheader("idempotent-replayed", "-"), charge


def connect_grpc() -> Callable[[int], Answer]:
    import grpc

    messages, services = grpc.protos_and_services("shop.proto")
    options: list[tuple[str, int | str]] = [("grpc.enable_http_proxy", 0)]
    if protocol == "grpc-retrying":
        config = {"methodConfig": [{"name": [{"service": "shop.Shop"}], "retryPolicy": RETRY_POLICY}]}
        options.append(("grpc.service_config", json.dumps(config)))
    shop = services.ShopStub(grpc.insecure_channel(address, options))

    def charge(_copy: int) -> Answer:
        try:
            receipt, call = shop.Charge.with_call(messages.Order(item=item), metadata=headers, timeout=120)
        except grpc.RpcError as error:
            return error.code().name, dict(error.trailing_metadata()).get("idempotent-replayed", "-"), "-"
        return "OK", dict(call.initial_metadata())["idempotent-replayed"], receipt.charge

    return charge


with ThreadPoolExecutor(int(copies)) as threads:
    for answer in sorted(threads.map(post if protocol == "http" else connect_grpc(), range(int(copies)))):
        print(*answer)
