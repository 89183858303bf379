"""Runs SQL statements, and writes the rows of their results as JSON, one per line and without nulls.

spark-submit spark_sql.py STATEMENTS FILE
"""

import sys
from pathlib import Path

from pyspark.sql import SparkSession


def main() -> None:
    statements, output = sys.argv[1:]
    spark = SparkSession.builder.getOrCreate()
    rows = [row for statement in statements.split(";") for row in spark.sql(statement).toJSON().collect()]
    Path(output).write_text("".join(row + "\n" for row in rows))


if __name__ == "__main__":
    main()
