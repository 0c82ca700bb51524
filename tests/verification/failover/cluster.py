"""A primary and a streaming standby."""

import asyncio
import os
import shutil
import signal
import subprocess
from collections import Counter, deque
from pathlib import Path

from switch import Switch
from system import HOST, OWNER, Process, daemon, end, reserve_port, run, send, spawn, until

SETTINGS = {
    "listen_addresses": HOST,
    "unix_socket_directories": "",
    "max_connections": 200,  # above the pools' sizes, so that a leak shows
    "shared_buffers": "32MB",
    "dynamic_shared_memory_type": "mmap",  # in the data folder, so a kill leaves nothing behind
    "wal_keep_size": "64MB",
    "wal_retrieve_retry_interval": 200,
}
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


def programs() -> Path:
    if folder := os.environ.get("IDEM_PG_BIN"):
        return Path(folder)
    if initdb := shutil.which("initdb"):
        return Path(initdb).resolve().parent
    if found := list(Path("/usr/lib/postgresql").glob("*/bin/initdb")):
        return max(found, key=lambda path: float(path.parts[-3])).parent
    raise SystemExit("Postgres is not installed; IDEM_PG_BIN can name the folder of its programs")


BIN = programs()


class Node:
    def __init__(self, data: Path) -> None:
        self.data, self.port = data, reserve_port()
        self.login = ["-h", HOST, "-p", self.port, "-U", "postgres"]
        self.process: Process | None = None
        self.is_cut_off: bool = False  # by a silent proxy

    def lock_file(self) -> list[str]:
        try:
            return [line.strip() for line in (self.data / "postmaster.pid").read_text().splitlines()]
        except FileNotFoundError:
            return []

    async def start(self) -> None:
        self.is_cut_off = False
        log = self.data.with_suffix(".log")
        self.process = await daemon(log, BIN / "postgres", "-D", self.data, "-p", self.port)
        await until("Postgres to start", lambda: "ready" in self.lock_file())

    async def sql(self, *statements: str) -> str:
        commands = (f"--command={statement}" for statement in statements)
        return await run(BIN / "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", *self.login, "postgres", *commands)

    async def has(self, rows: str) -> None:
        await until(rows, lambda: self.sql(f"SELECT 1 {rows}"), every=0.2)

    async def signal(self, number: int) -> None:
        """Signals the whole server. Each backend is a process group of its own."""
        for pid in map(int, self.lock_file()[:1]):
            send(pid, signal.SIGSTOP)
            children = list(map(int, (await run("pgrep", "-P", pid, check=False)).split()))
            for each in signal.SIGSTOP, number:
                for process in *children, pid:
                    send(process, each)

    async def kill(self) -> None:
        lines = self.lock_file()
        await self.signal(signal.SIGKILL)
        await end(self.process)
        (self.data / "postmaster.pid").unlink(missing_ok=True)
        for segment in filter(None, lines[6:7]):
            await run("ipcrm", "-m", segment.split()[1], check=False)

    async def count_backends(self, most: Counter[str]) -> None:
        """Notes the most backends of one server of the service, until it is cancelled.

        A backend outlives its closed connection for a moment. So "lasting" counts only those that are in five
        samples in a row. A silent proxy passes on no close, so behind one the same count is noted as "cut off".
        """
        query = b"""SELECT string_agg(application_name || ':' || pid, ' ')
            FROM pg_stat_activity WHERE usename = 'shop' AND application_name <> '' \\watch 0.25\n"""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        while True:
            psql = await spawn(BIN / "psql", "-XqAt", *self.login, "postgres", **pipes)
            samples: deque[set[bytes]] = deque([set()], maxlen=5)
            try:
                assert psql.stdin and psql.stdout
                psql.stdin.write(query)
                psql.stdin.close()
                async for line in psql.stdout:
                    samples.append(set(line.split()))
                    kind = "cut off" if self.is_cut_off else "lasting"
                    for name, backends in ("seen", samples[-1]), (kind, set.intersection(*samples)):
                        servers = Counter(backend.split(b":")[0] for backend in backends)
                        most[name] = max([most[name], *servers.values()])
            finally:
                await end(psql)
            await asyncio.sleep(1)


class Cluster:
    """The service reaches it through `front`, or else by a URL with all hosts. The WAL goes through `wal`."""

    def __init__(self, folder: Path, is_synchronous: bool, has_proxy: bool) -> None:
        self.folder, self.is_synchronous, self.has_proxy = folder, is_synchronous, has_proxy
        self.nodes = [Node(folder / name) for name in "ab"]
        self.primary, self.standby = self.nodes
        self.front, self.wal = Switch(), Switch()

    def url(self, application: str) -> str:
        ports = [self.front.port] if self.has_proxy else [node.port for node in self.nodes]
        hosts = ",".join(f"{HOST}:{port}" for port in ports)
        wanted = "" if self.has_proxy else "&target_session_attrs=read-write"
        return f"postgres://shop@{hosts}/postgres?application_name={application}{wanted}"

    async def start(self) -> None:
        options = "-U postgres -A trust -E UTF8 --locale=C --no-sync --wal-segsize=1".split()
        await run(BIN / "initdb", "-D", self.primary.data, *options, **OWNER)
        with (self.primary.data / "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in SETTINGS.items())
        await self.primary.start()
        await self.front.listen()
        await self.wal.listen()
        self.front.target = self.primary.port

    async def repair(self) -> None:
        """Makes a new standby. Like Patroni, it names it as synchronous only when it runs."""
        standby, primary = self.standby, self.primary
        await standby.kill()
        shutil.rmtree(standby.data, ignore_errors=True)
        options = "--checkpoint=fast --no-sync --no-manifest --write-recovery-conf --wal-method=fetch".split()
        await run(BIN / "pg_basebackup", *primary.login, "-D", standby.data, *options, **OWNER)
        source = f"primary_conninfo = 'host={HOST} port={self.wal.port} user=postgres'\n"
        (standby.data / "postgresql.auto.conf").write_text(source)
        self.wal.target = primary.port
        await standby.start()
        if self.is_synchronous:
            await primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
            await primary.has("FROM pg_stat_replication WHERE sync_state = 'sync'")
        await self.caught_up()

    async def caught_up(self) -> None:
        written = await self.primary.sql("SELECT pg_current_wal_flush_lsn()")
        await self.primary.has(f"FROM pg_stat_replication WHERE flush_lsn >= '{written}'")

    async def promote(self) -> None:
        self.wal.silence()
        self.wal.close_all()
        await self.standby.has("WHERE NOT pg_is_in_recovery() OR pg_promote()")
        self.primary, self.standby = self.standby, self.primary
        self.front.target = self.primary.port

    async def stop(self) -> None:
        for node in self.nodes:
            await node.kill()
            shutil.rmtree(node.data, ignore_errors=True)
