"""A cluster behind PgBouncer in transaction mode. The connections of the service outlive a promotion."""

import asyncio
import os
import shutil
from pathlib import Path

from cluster import BIN, WAITING, Cluster
from system import HOST, Process, daemon, end, reserve_port, run, until

SETTINGS: dict[str, str | int] = {
    "listen_addr": HOST,
    "unix_socket_dir": "",
    "auth_type": "any",
    "admin_users": "shop",
    "pool_mode": "transaction",
    "default_pool_size": 30,
    "server_login_retry": 1,
}


class Pooled(Cluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder, is_synchronous=True, has_proxy=True)
        self.port: int = reserve_port()
        self.file: Path = folder / "pgbouncer.ini"
        self.pooler: Process | None = None
        # The function that ends the waits on an old primary that is still alive.
        self.ends_waits: str | None = None

    def url(self, application: str) -> str:
        return f"postgres://shop@{HOST}:{self.port}/postgres?application_name={application}"

    def configure(self) -> None:
        database: str = f"postgres = host={HOST} port={self.primary.port} user=shop"
        settings: list[str] = [f"{name} = {value}" for name, value in SETTINGS.items()]
        lines: list[str] = ["[databases]", database, "[pgbouncer]", f"listen_port = {self.port}", *settings]
        self.file.write_text("\n".join(lines) + "\n")

    async def command(self, command: str) -> None:
        await run(BIN / "psql", "-Xq", "-h", HOST, "-p", self.port, "-U", "shop", "-c", command, "pgbouncer")

    async def start(self) -> None:
        await super().start()
        self.configure()
        program: str | None = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
        if not program:
            raise RuntimeError("PgBouncer is not installed")
        log: Path = self.folder / "pgbouncer.log"
        self.pooler = await daemon(log, program, self.file)
        await until("PgBouncer to start", lambda: "process up" in log.read_text())

    async def promote(self) -> None:
        """PAUSE ends only when no commit hangs. What a client sends after it goes to the new primary."""
        await super().promote()
        pause: asyncio.Task[None] = asyncio.create_task(self.command("PAUSE"))
        while (await asyncio.wait([pause], timeout=0.2))[1]:
            if self.ends_waits:
                await self.standby.sql(f"SELECT {self.ends_waits}(pid) {WAITING}")
        pause.result()
        self.ends_waits = None
        self.configure()
        await self.command("RELOAD")
        await self.command("RESUME")
        await self.standby.kill()

    async def stop(self) -> None:
        await end(self.pooler)
        await super().stop()
