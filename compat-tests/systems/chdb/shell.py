"""shell.py DIRECTORY: an embedded ClickHouse with DIRECTORY/config.xml. Reads one query a line, and prints each result as JSON."""

import json
import os
import sys

from chdb import session

# ClickHouse may read the rows of an INSERT from standard input.
queries = os.fdopen(os.dup(0))
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
clickhouse = session.Session(f"{sys.argv[1]}/data?config-file={sys.argv[1]}/config.xml")
for query in queries:
    try:
        result = {"rows": clickhouse.query(query, "TSVRaw").bytes().decode().strip()}
    except RuntimeError as error:
        result = {"error": str(error)}
    print(json.dumps(result), flush=True)
clickhouse.close()
