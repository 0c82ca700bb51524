"""A service that turns encryption on and rotates its key, by the deploys of docs/guides/stored-data.md."""

import asyncio
import secrets
import signal

from soak import CLIENTS, Soak
from system import until


class Rotation(Soak):
    async def live(self) -> None:
        async with asyncio.TaskGroup() as group:
            for _ in range(CLIENTS):
                group.create_task(self.client(group))
            group.create_task(self.rotate())

    def levels(self) -> str:
        return "No process lives long enough to compare its resources."

    async def rotate(self) -> None:
        """The last deploy is in place before the bursts."""
        old, new = secrets.token_hex(32), secrets.token_hex(32)
        for number, keyring in enumerate([f"{old} read-only", old, f"{old} {new}", f"{new} {old}"], 1):
            await self.reach(self.operations * number // 8)
            await self.roll(keyring)
        last = f"{new} strict"
        if await self.is_accepted(last):
            raise RuntimeError("`idem check` accepts a keyring without the key of the last answers")
        await until("the end of the old key", lambda: self.is_accepted(last), every=2)
        await self.roll(last)

    async def is_accepted(self, keyring: str) -> bool:
        file = self.store.folder / "keyring"
        file.write_text(keyring)
        try:
            await self.store.command("check", "--keyring", file)
        except RuntimeError:
            return False
        return True

    async def roll(self, keyring: str) -> None:
        """One server is killed, so that the other keyring has to resume its operations and jobs."""
        if not await self.is_accepted(keyring):
            raise RuntimeError(f"`idem check` refuses the deploy {self.counts['deploys'] + 1}")
        await self.hold_fees()
        for server in self.servers:
            self.note(f"{server.log.stem} gets the next keyring")
            server.environment = {"IDEM_KEYRING": keyring}
            await (server.restart(signal.SIGKILL) if server is self.servers[0] else self.deploy(server))
            await self.reach(min(self.begun + self.operations // 25, self.operations))
        self.counts["deploys"] += 1
