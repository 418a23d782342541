"""Prints the rows of an export, with times in milliseconds, and fails unless all engines agree.

DuckDB and pyarrow read the downloaded files, and polars those in the cluster.
Usage: read_export.py DIRECTORY URL, where the directory's name is the format.
"""

import json
import sys
from pathlib import Path
from urllib.request import urlopen

import duckdb
import polars
import pyarrow.parquet  # type: ignore[import-untyped]

directory, url = Path(sys.argv[1]), sys.argv[2]
urls = [f"{url}/{part['name']}" for part in json.load(urlopen(f"{url}/_SUCCESS"))["parts"]]
others = {}
if directory.name == "csv":
    query, scan = "FROM read_csv(?, allow_quoted_nulls = false)", polars.scan_csv(urls)
elif directory.name == "parquet":
    query, scan = "FROM read_parquet(?)", polars.scan_parquet(urls)
    others["pyarrow"] = polars.DataFrame(pyarrow.parquet.read_table(directory))
    others["polars, in the directory,"] = polars.scan_parquet(directory, hidden_file_prefix="_").collect()
else:
    query, scan = "FROM read_json(?)", polars.scan_ndjson(urls)
database = duckdb.connect(config={"autoinstall_known_extensions": False})
result = database.sql(f"{query} ORDER BY key", params=[f"{directory}/part-*"])
others["duckdb"] = polars.DataFrame(pyarrow.table(result))
frame = scan.collect()
for engine, other in others.items():
    if other.to_dicts() != frame.to_dicts():
        sys.exit(f"{engine} read {other}, but polars {frame}")
times = [name for name, dtype in frame.schema.items() if dtype.is_temporal()]
rows = frame.with_columns(polars.col(name).dt.epoch("ms") for name in times).rows()
print(json.dumps({"rows": rows, "times": times}))
