"""A service under load, which is killed, whose clients leave, and whose provider has an outage.

The service has its default settings, and no clock is moved, so a storm takes about twelve minutes. The script's
arguments are the service's program and `idem`.
"""

import http.client
import json
import os
import random
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Container
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

# In seconds from the start. The outage is longer than the service's `give_up_after`.
OUTAGE_FROM: int = 40
OUTAGE_UNTIL: int = 420
LOAD_UNTIL: int = 460
HANGS_AFTER: int = 900
ORDERS_PER_SECOND: int = 2

Answer = tuple[int, bytes]


class Fake(BaseHTTPRequestHandler):
    """What the fake providers share."""

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("content-length", 0)))

    def reply(self, status: int, body: object) -> None:
        try:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())
        except ConnectionError:
            pass  # the service was killed

    def log_message(self, *_: object) -> None:
        pass


class Service:
    def __init__(self, folder: str, path: str, fake: type[Fake]) -> None:
        self.file: Path = Path(folder, "service.db")
        self.log: Path = Path(folder, "service.log")
        self.path: str = path
        self.provider: ThreadingHTTPServer = ThreadingHTTPServer(("127.0.0.1", 0), fake)
        self.port: int = 0
        self.kills: int = 0
        self.began: float = time.monotonic()
        self.process: subprocess.Popen[bytes] | None = None
        self.lock: threading.Lock = threading.Lock()
        threading.Thread(target=self.provider.serve_forever, daemon=True).start()

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def is_outage(self) -> bool:
        return OUTAGE_FROM <= self.seconds() < OUTAGE_UNTIL

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.kills += 1

    def restart(self) -> None:
        with self.lock, self.log.open("a") as log:
            self.kill()
            with socket.create_server(("127.0.0.1", 0)) as free:
                self.port = free.getsockname()[1]
            environment: dict[str, str] = os.environ | {
                "API_TOKEN": "demo",
                "WEBHOOK_SECRET": "demo",
                "DATABASE_URL": f"sqlite://{self.file}",
                "LISTEN": f"127.0.0.1:{self.port}",
                "PROVIDER_URL": f"http://127.0.0.1:{self.provider.server_address[1]}",
            }
            self.process = subprocess.Popen([sys.argv[1]], env=environment, stdout=log, stderr=log)
            while self.process.poll() is None:
                try:
                    return socket.create_connection(("127.0.0.1", self.port)).close()
                except ConnectionRefusedError:
                    time.sleep(0.02)
            raise RuntimeError(f"the service does not start:\n{self.log.read_text()[-2000:]}")

    def pay(self, order: str) -> Answer | None:
        headers: dict[str, str] = {
            "Authorization": "Bearer demo",
            "Content-Type": "application/json",
            "Idempotency-Key": order,
        }
        body: str = json.dumps({"order": order, "card": order, "cents": 500})
        with self.lock:
            port: int = self.port
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=HANGS_AFTER)) as connection:
            try:
                connection.request("POST", self.path, body, headers)
                response: http.client.HTTPResponse = connection.getresponse()
                return response.status, response.read()
            except (ConnectionError, http.client.HTTPException):
                return None

    def buy(self, order: str, pauses: list[int], finals: Container[int]) -> Answer | None:
        """Sends the order after each pause, and returns the final response, unless the client has left without one."""
        for pause in pauses:
            time.sleep(min(pause, max(0, LOAD_UNTIL - self.seconds())))
            answer: Answer | None = self.pay(order)
            if answer and answer[0] in finals:
                return answer
        return None

    def storm(self, buy: Callable[[str], Answer | None]) -> dict[str, Answer | None]:
        """Returns what each client has heard."""
        clients: dict[str, Future[Answer | None]] = {}
        with ThreadPoolExecutor(LOAD_UNTIL * ORDERS_PER_SECOND) as pool:
            while self.seconds() < LOAD_UNTIL:
                order: str = f"order-{len(clients)}"
                clients[order] = pool.submit(buy, order)
                # Such a kill meets the newest request somewhere between its claim and its response.
                if random.random() < 0.03:
                    time.sleep(random.uniform(0, 0.03))
                    self.restart()
                time.sleep(1 / ORDERS_PER_SECOND)
        return {order: client.result() for order, client in clients.items()}

    def wait_while(self, is_busy: Callable[[], object]) -> None:
        while is_busy() and self.seconds() < LOAD_UNTIL + HANGS_AFTER:
            time.sleep(1)

    def column(self, statement: str) -> list[str]:
        with closing(sqlite3.connect(self.file, timeout=60)) as file:
            return [row[0] for row in file.execute(statement)]

    def keys(self, status: str) -> set[str]:
        where: str = f"scope NOT LIKE 'idem:job %' AND status = '{status}'"
        return set(self.column(f"SELECT key FROM idempotency_key WHERE {where}"))

    def idem(self, *arguments: str) -> list[str]:
        return [sys.argv[2], "--database", f"sqlite://{self.file}", *arguments]


def judge(checks: dict[str, bool]) -> None:
    sys.exit("\n".join(f"it is not true that {claim}" for claim, holds in checks.items() if not holds) or 0)
