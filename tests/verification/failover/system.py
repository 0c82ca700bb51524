"""Processes, ports and waits."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
# What has not happened after so many seconds hangs, however busy the machine is.
PATIENCE = float(os.environ.get("IDEM_FAILOVER_PATIENCE", 240))
# Postgres refuses to run as root.
OWNER: dict[str, Any] = {"user": "postgres", "group": "postgres"} if os.getuid() == 0 else {}

Process = asyncio.subprocess.Process
reserved: list[socket.socket] = []


def reserve_port() -> int:
    """The port stays bound, so that no other program gets it while its server is down."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    reserved.append(holder)
    return holder.getsockname()[1]


async def spawn(*command: object, **options: Any) -> Process:
    options.setdefault("stdin", subprocess.DEVNULL)
    return await asyncio.create_subprocess_exec(*map(str, command), cwd="/", **options)


async def daemon(log: Path, *command: object) -> Process:
    with log.open("a") as file:
        return await spawn(*command, stdout=file, stderr=file, **OWNER)


async def run(*command: object, check: bool = True, **options: Any) -> str:
    child = await spawn(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options)
    try:
        output, errors = await asyncio.wait_for(child.communicate(), PATIENCE)
    finally:
        await end(child)
    if check and child.returncode:
        raise RuntimeError(f"{command[0]}: {errors.decode()}")
    return output.decode().strip()


def send(pid: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


async def end(child: Process | None, number: int = signal.SIGKILL) -> None:
    if child and child.returncode is None:
        send(child.pid, number)
        await child.wait()


async def until(what: str, holds: Callable[[], object | Awaitable[object]], every: float = 0.05) -> None:
    try:
        async with asyncio.timeout(PATIENCE):
            while not (await result if isinstance(result := holds(), Awaitable) else result):
                await asyncio.sleep(every)
    except TimeoutError:
        raise RuntimeError(f"waited {PATIENCE:.0f} s for {what}") from None


def now() -> float:
    return asyncio.get_running_loop().time()
