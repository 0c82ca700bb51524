"""A TCP proxy that can change its target, fall silent, or be slow."""

import asyncio
from typing import cast

from system import HOST

BUFFER = memoryview(bytearray(1 << 16))


class Switch:
    def __init__(self) -> None:
        self.target: int | None = None
        self.delay = 0.0
        self.ends: set[End] = set()

    async def listen(self) -> None:
        self.listener = await asyncio.get_running_loop().create_server(lambda: End(self), HOST, 0)
        self.port: int = self.listener.sockets[0].getsockname()[1]

    def silence(self) -> None:
        """Connections stay open and never carry a byte again. So do new ones, until there is a target."""
        self.target = None
        for end in self.ends:
            end.is_silent = True

    def close_all(self) -> None:
        for end in self.ends:
            end.transport.abort()


class End(asyncio.BufferedProtocol):
    """One of the two sockets of a forwarded connection."""

    def __init__(self, switch: Switch, client: "End | None" = None) -> None:
        self.switch, self.peer, self.is_client = switch, client, client is None
        self.is_silent = switch.target is None
        self.unsent = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.switch.ends.add(self)
        if self.is_client and self.switch.target:
            self.dialling = asyncio.create_task(self.dial(self.switch.target))

    async def dial(self, port: int) -> None:
        try:
            loop = asyncio.get_running_loop()
            _, self.peer = await loop.create_connection(lambda: End(self.switch, self), HOST, port)
        except OSError:
            self.transport.abort()
            return
        self.flush()
        if self.transport.is_closing():
            self.peer.transport.close()

    def get_buffer(self, sizehint: int) -> memoryview:
        return BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        if self.is_silent:
            return
        self.unsent += BUFFER[:nbytes]
        if self.is_client and self.switch.delay:
            asyncio.get_running_loop().call_later(self.switch.delay, self.flush)
        else:
            self.flush()

    def flush(self) -> None:
        if self.peer and not self.is_silent and not self.peer.transport.is_closing():
            self.peer.transport.write(self.unsent)
            self.unsent = b""

    def connection_lost(self, error: Exception | None) -> None:
        self.switch.ends.discard(self)
        self.flush()
        if self.peer and not self.is_silent:
            self.peer.transport.close()
