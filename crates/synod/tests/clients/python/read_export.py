"""Prints the rows of an export: DuckDB reads the downloaded files, and polars those in the cluster.

Usage: read_export.py DIRECTORY URL, where the directory's name is the format.
"""

import json
import sys
from pathlib import Path

import duckdb
import polars

directory, url = Path(sys.argv[1]), sys.argv[2]
urls = [f"{url}/{part.name}" for part in sorted(directory.glob("part-*"))]
if directory.name == "csv":
    query, frame = "FROM read_csv(?, allow_quoted_nulls = false)", polars.scan_csv(urls)
else:
    query, frame = "FROM read_json(?)", polars.scan_ndjson(urls)
database = duckdb.connect(config={"autoinstall_known_extensions": False})
rows = database.execute(f"{query} ORDER BY key", [f"{directory}/part-*"]).fetchall()
print(json.dumps({"duckdb": rows, "polars": frame.collect().rows()}))
