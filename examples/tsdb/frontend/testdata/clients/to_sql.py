"""Checks pandas' to_sql and SQLAlchemy's reflection. The argument is the port."""
import datetime
import sys

import pandas as pd
import sqlalchemy as sa

engine = sa.create_engine(f"mysql+pymysql://root@127.0.0.1:{sys.argv[1]}/public")
frame = pd.DataFrame({
    "ts": pd.to_datetime(["2026-01-01 00:00:01", "2026-01-01 00:00:01", None]),
    "host": ["it's é", "it's é", None],
    "busy": [0.1 + 0.2, 0.1 + 0.2, None],
    "small": pd.Series([0.5, 0.5, 1], dtype="float32"),
    "n": [2**63 - 1, 2**63 - 1, -1],
    "up": [True, True, False],
}, index=[0, 0, 1])


def check(table: str, copies: int) -> None:
    got = pd.read_sql_table(table, engine, index_col="index").rename_axis(None).sort_index()
    want = pd.concat([frame] * copies).sort_index()
    pd.testing.assert_frame_equal(got.astype({"up": bool}), want, check_dtype=False, check_exact=True)


frame.to_sql("frame", engine)
check("frame", 1)
frame.to_sql("frame", engine, if_exists="replace")
check("frame", 1)
frame.to_sql("frame", engine, if_exists="append")
check("frame", 2)

series = frame.assign(day=datetime.date(2026, 1, 1), utc=frame.ts.dt.tz_localize("UTC"))
series.set_index(["host", "ts"]).to_sql("Series", engine, method="multi")
assert len(pd.read_sql_table("Series", engine)) == 3

with engine.begin() as db:
    db.execute(sa.text("CREATE TABLE cpu (ts DATETIME(6), host VARCHAR(9), PRIMARY KEY (host, ts)) "
                       "PARTITION BY HASH (host) PARTITIONS 2"))
cpu = sa.Table("cpu", sa.MetaData(), autoload_with=engine)
assert cpu.primary_key.columns.keys() == ["host", "ts"]
