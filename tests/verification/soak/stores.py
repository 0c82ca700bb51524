"""What an application and its operators do beside the service, on each store."""

import asyncio
import json
import os
import re
import shutil
import sqlite3
import subprocess
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urljoin
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

from cluster import BIN
from pages import without_gaps
from servers import Server
from system import run, until

Chore = Callable[[], Awaitable[object]]
TABLES = """CREATE TABLE orders (item text, charge text); CREATE TABLE parcels (item text);
    CREATE TABLE fees (item text, charge text);
    CREATE TABLE account (orders integer); INSERT INTO account VALUES (0); CREATE TABLE notes (note text)"""
PAGE = "SELECT orders FROM account"
TOUCH = "UPDATE account SET orders = orders"
REPORT = "SELECT count(*) FROM orders"
WRITE = """DELETE FROM notes; WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
    INSERT INTO notes (note) SELECT 'a note about the order ' || i FROM n"""
MIGRATION = """DROP TABLE IF EXISTS {0}; CREATE TABLE {0} AS SELECT note FROM notes;
    ALTER TABLE {0} ADD COLUMN author text; CREATE INDEX {0}_note ON {0} (note)"""
COMMANDS = ["", "doubts --all", "check", "sweep", "migrate", "log", "outbox", "list --since 1h"]
PAGES = [
    "",
    "operations",
    "operations?state=running",
    "operations?route=none",
    "doubts",
    "doubts.csv",
    "letters",
]


class Store:
    url: str
    begin_read: str
    begin_write: str

    def __init__(self, folder: Path, idem: Path) -> None:
        self.folder, self.idem = folder, idem

    async def command(self, *words: object) -> None:
        await run(self.idem, "--database", self.url, *words)

    async def report(self, *words: object) -> dict[str, Any]:
        return json.loads(await run(self.idem, "--database", self.url, "--json", *words))

    async def erase(self, scope: str) -> None:
        """A long read of the application can make the command fail on SQLite. It then asks to be repeated."""

        async def is_erased() -> bool:
            try:
                await self.command("erase", "--scope", scope, "--yes")
            except RuntimeError as error:
                if "a long read" not in str(error):
                    raise
                return False
            return True

        await until("the erase", is_erased)

    async def commands(self) -> None:
        for line in COMMANDS:
            await self.command(*line.split())

    def browse(self) -> None:
        """Opens each page of the console for two seconds, and the newest operations."""
        command = [self.idem, "--database", self.url, "console"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as console:
            try:
                address, limit = console.stdout.readline().split()[1], time.monotonic() + 2
                browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
                browser.open(address).close()
                while time.monotonic() < limit:
                    pages = [browser.open(urljoin(address, f"/{path}")).read().decode() for path in PAGES]
                    # These have completed, so none is deleted before its retention is over.
                    listed = (
                        browser.open(urljoin(address, "/operations?state=completed&since=5s")).read().decode()
                    )
                    for path in re.findall(r"/operation/[\w-]+", listed)[:3]:
                        pages.append(browser.open(urljoin(address, path)).read().decode())
                    if any("confidential" in page for page in pages):
                        raise RuntimeError("a page of the console shows a response")
            finally:
                console.kill()

    def chores(self, server: Server) -> dict[str, Chore]:
        return {
            "console": lambda: asyncio.to_thread(self.browse),
            "long read": lambda: server.sql(REPORT, self.begin_read, 2000),
            "own writes": lambda: server.sql(WRITE, self.begin_write),
            "busy row": lambda: server.sql(TOUCH, self.begin_write, 300),
            "schema change": lambda: server.sql(MIGRATION.format("archive"), self.begin_write),
            "vacuum": lambda: server.sql("VACUUM"),
            "analyze": lambda: server.sql("ANALYZE"),
            "idem commands": self.commands,
        }


class Sqlite(Store):
    begin_read, begin_write = "BEGIN", "BEGIN IMMEDIATE"

    async def create(self) -> None:
        self.file: Path = self.folder / "shop.db"
        self.url = f"sqlite://{self.file}"

    def chores(self, server: Server) -> dict[str, Chore]:
        return super().chores(server) | {
            "VACUUM INTO": lambda: self.backup("a.db", lambda to: server.sql(f"VACUUM INTO '{to}'")),
            "idem backup": lambda: self.backup("b.db", lambda to: self.command("backup", to)),
            "migration by another process": lambda: asyncio.to_thread(self.migrate),
            "passive checkpoint": lambda: server.sql("PRAGMA wal_checkpoint(PASSIVE)"),
            "truncating checkpoint": lambda: server.sql("PRAGMA wal_checkpoint(TRUNCATE)"),
        }

    async def backup(self, name: str, make: Callable[[Path], Awaitable[object]]) -> None:
        await make(self.folder / name)
        await asyncio.to_thread(self.count_orders, self.folder / name)

    def migrate(self) -> None:
        with closing(sqlite3.connect(self.file, timeout=60, isolation_level=None)) as file:
            # Python's SQLite may be one that must not checkpoint beside a writer.
            file.executescript(
                f"PRAGMA wal_autocheckpoint = 0; BEGIN IMMEDIATE; {MIGRATION.format('old')}; COMMIT"
            )

    @staticmethod
    def count_orders(copy: Path) -> int:
        """Checks a copy of the database, and deletes it."""
        with closing(sqlite3.connect(copy)) as file:
            if (found := file.execute("PRAGMA integrity_check").fetchall()) != [("ok",)]:
                raise RuntimeError(f"{copy}: {found}")
            [orders] = file.execute(REPORT).fetchone()
        copy.unlink()
        return orders

    async def resources(self, server: Server) -> dict[str, float]:
        log = Path(f"{self.file}-wal")
        return {"connections": server.files().count(str(log)), "MB of log": log.stat().st_size / 2**20}

    async def check_idle(self, orders: int) -> None:
        await until("an idle service to empty its log", lambda: not Path(f"{self.file}-wal").stat().st_size)
        if left := without_gaps(self.file).count(b"confidential"):
            raise RuntimeError(f"{left} swept answers can be read in the file")
        if (found := self.count_orders(Path(shutil.copy(self.file, self.folder / "copy.db")))) != orders:
            raise RuntimeError(f"a copy of the idle file has {found} of {orders} orders")


class Postgres(Store):
    begin_read, begin_write = "BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN"
    name: str = "soak"

    async def create(self) -> None:
        server = os.environ["IDEM_TEST_POSTGRES_URL"]
        # By default the log grows to 1 GB before it levels off.
        statements = ["ALTER SYSTEM SET max_wal_size = '80MB'", "SELECT pg_reload_conf()"]
        statements += [f"DROP DATABASE IF EXISTS {self.name} WITH (FORCE)", f"CREATE DATABASE {self.name}"]
        await run(BIN / "psql", "-Xq", "-vON_ERROR_STOP=1", server, *(f"-c{it}" for it in statements))
        self.url = f"{server.rpartition('/')[0]}/{self.name}"

    def chores(self, server: Server) -> dict[str, Chore]:
        return super().chores(server) | {
            "pg_dump": lambda: run(BIN / "pg_dump", "-Tarchive", "-f", self.folder / "dump.sql", self.url),
            "checkpoint": lambda: server.sql("CHECKPOINT"),
        }

    async def resources(self, server: Server) -> dict[str, float]:
        connections, log = await server.sql("""SELECT count(*) FROM pg_stat_activity WHERE datname = 'soak';
            SELECT sum(size) FROM pg_ls_waldir()""")
        return {"connections": int(connections), "MB of log": int(log) / 2**20}

    async def script(self, text: str) -> None:
        file = self.folder / "script.sql"
        file.write_text(f"{text}\n")
        await run(BIN / "psql", "-Xq", "-vON_ERROR_STOP=1", self.url, "-f", file)

    async def check_idle(self, orders: int) -> None:
        """The files are the server's own business."""
