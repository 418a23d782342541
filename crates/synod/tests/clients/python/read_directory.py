"""Prints the rows that polars finds in a directory. Usage: read_directory.py DIRECTORY FORMAT"""

import json
import sys

import polars

scan = getattr(polars, "scan_" + sys.argv[2].replace("jsonl", "ndjson"))
print(json.dumps(scan(sys.argv[1]).collect().rows()))
