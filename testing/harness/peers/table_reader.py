"""Reads the Parquet export with DuckDB and pandas, and prints the results as JSON.

Standard input is a JSON object: `sql` is a list of statements, and `python` is code that sets `rows` and `calls`.
"""

import json
import sys

import duckdb

request = json.load(sys.stdin)
variables = {}
exec(request["python"], variables)
by_day = variables["rows"].groupby(["day", "service_name"], observed=True)[["calls", "errors"]].sum()
answer = {
    "sql": [duckdb.execute(statement).fetchall() for statement in request["sql"]],
    "calls_by_region": variables["calls"].to_dict(),
    "by_day": by_day.reset_index().values.tolist(),
}
json.dump(answer, sys.stdout, default=str)
