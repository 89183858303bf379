"""Writes the `text` column of a Parquet table as JSON strings, one per line.

spark-submit read_parquet.py TABLE FILE
"""

import json
import sys
from pathlib import Path

from pyspark.sql import SparkSession


def main() -> None:
    table, output = sys.argv[1:]
    rows = SparkSession.builder.getOrCreate().read.parquet(table).select("text").collect()
    Path(output).write_text("".join(json.dumps(row.text) + "\n" for row in rows))


if __name__ == "__main__":
    main()
