"""As much HTTP as the servers and Patroni need. Python's own client would take a thread for each request."""

import asyncio
import json
import re
from collections import defaultdict
from dataclasses import dataclass

from system import HOST

ATTEMPT_SECONDS = 30  # as in idem-client
MOST_IDLE = 32

idle: dict[int, list[tuple[asyncio.StreamReader, asyncio.StreamWriter]]] = defaultdict(list)


@dataclass
class Answer:
    status: int = 0  # without an answer
    text: str = ""  # the body, or the name of the problem
    is_replay: bool = False


async def request(port: int, line: str, value: object = None, headers: str = "", seconds: float = ATTEMPT_SECONDS) -> Answer:
    body = "" if value is None else json.dumps(value)
    headers += f"Host: {HOST}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    writer = None
    try:
        async with asyncio.timeout(seconds):
            reader, writer = idle[port].pop() if idle[port] else await asyncio.open_connection(HOST, port)
            writer.write(f"{line} HTTP/1.1\r\n{headers}\r\n{body}".encode())
            head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            length = re.search(r"content-length: (\d+)", head)
            text = (await (reader.readexactly(int(length[1])) if length else reader.read())).decode()
        if length and head.startswith("http/1.1") and len(idle[port]) < MOST_IDLE:
            idle[port].append((reader, writer))
            writer = None
    except (OSError, EOFError):
        return Answer()
    finally:
        if writer:
            writer.close()
    problem = re.search(r"urn:idem:problem:([a-z-]+)", text)
    return Answer(int(head[9:12]), problem[1] if problem else text, "idempotent-replayed: true" in head)


def hang_up(port: int) -> None:
    for _, writer in idle.pop(port, []):
        writer.close()
