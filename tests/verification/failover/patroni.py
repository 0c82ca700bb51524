"""Three nodes under Patroni and etcd, with the settings of docs/guides/postgres.md."""

import json
import shutil
from pathlib import Path

from client import request
from cluster import BIN, SETTINGS, Cluster, Node
from system import HOST, Process, daemon, end, reserve_port, until

RULES = {
    "ttl": 20,
    "loop_wait": 2,
    "retry_timeout": 8,
    "synchronous_mode": True,
    "synchronous_mode_strict": True,
    "postgresql": {"parameters": {"max_connections": SETTINGS["max_connections"]}},
}


class Patroni(Cluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder, is_synchronous=True, has_proxy=False)
        self.nodes.append(Node(folder / "c"))
        self.api = {node: reserve_port() for node in self.nodes}
        self.agents: dict[Node, Process] = {}
        self.etcd: Process | None = None
        self.etcd_address = f"{HOST}:{reserve_port()}"

    async def start(self) -> None:
        client, peer = f"http://{self.etcd_address}", f"http://{HOST}:{reserve_port()}"
        options = [f"--data-dir={self.folder}/etcd", f"--initial-cluster=default={peer}"]
        options += [f"--{name}-client-urls={client}" for name in ("listen", "advertise")]
        options += [f"--{name}-peer-urls={peer}" for name in ("listen", "initial-advertise")]
        self.etcd = await daemon(self.folder / "etcd.log", "etcd", *options)
        await self.join(self.primary)
        await self.find("primary", [self.primary])
        await self.repair()

    async def join(self, node: Node) -> None:
        api, address = f"{HOST}:{self.api[node]}", f"{HOST}:{node.port}"
        settings = {
            "scope": "shop",
            "name": node.data.name,
            "etcd3": {"host": self.etcd_address},
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": RULES, "initdb": [{"auth": "trust"}, {"encoding": "UTF8"}, {"locale": "C"}]},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "bin_dir": str(BIN),
                "data_dir": str(node.data),
                "pgpass": str(node.data.with_suffix(".pgpass")),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "wal"}},
                "basebackup": {"checkpoint": "fast"},
                "remove_data_directory_on_diverged_timelines": True,
                "parameters": SETTINGS,
            },
        }
        file = node.data.with_suffix(".yml")
        file.write_text(json.dumps(settings))
        shutil.rmtree(node.data, ignore_errors=True)
        self.agents[node] = await daemon(node.data.with_suffix(".log"), "patroni", file)

    async def find(self, role: str, among: list[Node]) -> Node:
        found: list[Node] = []

        async def look() -> list[Node]:
            for node in among:
                if (await request(self.api[node], f"GET /{role}")).status == 200:
                    found.append(node)
            return found

        await until(f"a node in the role {role}", look, every=0.25)
        return found[0]

    def others(self) -> list[Node]:
        return [node for node in self.nodes if node is not self.primary]

    async def repair(self) -> None:
        for node in self.others():
            if node not in self.agents:
                await node.kill()
                await self.join(node)
            await self.find("replica", [node])
        self.standby = await self.find("sync", self.others())

    async def switch_over(self) -> None:
        names = {"leader": self.primary.data.name, "candidate": self.standby.data.name}
        await request(self.api[self.primary], "POST /switchover", names)

    async def lose_agent(self) -> None:
        await end(self.agents.pop(self.primary))

    async def promote(self) -> None:
        self.primary = await self.find("primary", self.others())

    async def stop(self) -> None:
        for process in *self.agents.values(), self.etcd:
            await end(process)
        await super().stop()
