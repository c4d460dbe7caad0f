"""Runs statements in an embedded ClickHouse: `clickhouse_session.py FOLDER`, with a Python that has chdb-core.

Each line of the input is a statement as a JSON string. Each line of the output has its milliseconds and its rows.
"""

import json
import sys
import time

from chdb.session import Session

with Session(sys.argv[1]) as session:
    for line in sys.stdin:
        began = time.monotonic()
        result = session.query(json.loads(line), "JSONCompact").bytes()
        milliseconds = 1000 * (time.monotonic() - began)
        print(json.dumps([milliseconds, json.loads(result)["data"] if result else []]), flush=True)
