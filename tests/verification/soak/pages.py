"""Reads a SQLite file without the places in which the manual allows deleted data to remain."""

import sqlite3
import struct
from contextlib import closing
from pathlib import Path

INTERIOR: tuple[int, int] = (2, 5)  # the types of an index's and a table's interior page


def without_gaps(file: Path) -> bytes:
    """Blanks the gap between the cell pointers and the cells of each page of a table or an index.

    SQLite leaves old bytes there when it rebuilds a page. Cells, free blocks, overflow pages and free pages stay.
    """
    data: bytearray = bytearray(file.read_bytes())
    with closing(sqlite3.connect(":memory:")) as copy:
        # A database in memory cannot be in WAL mode, which these two bytes of the header ask for.
        copy.deserialize(data[:18] + b"\1\1" + data[20:])
        size: int = copy.execute("PRAGMA page_size").fetchone()[0]
        pages: list[tuple[int]] = copy.execute(
            "SELECT pageno FROM dbstat WHERE pagetype <> 'overflow'"
        ).fetchall()
    for (number,) in pages:
        start: int = (number - 1) * size
        header: int = start + (100 if number == 1 else 0)
        kind, _, cells, content = struct.unpack_from(">BHHH", data, header)
        gap: int = header + (12 if kind in INTERIOR else 8) + 2 * cells
        end: int = start + (content or 65536)
        data[gap:end] = bytes(end - gap)
    return bytes(data)
