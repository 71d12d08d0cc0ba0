"""Checks ROLLBACK with the defaults of PyMySQL and SQLAlchemy. The argument is the port."""
import sys
import unittest

import pymysql
import sqlalchemy as sa

raises = unittest.TestCase().assertRaisesRegex
port = int(sys.argv[1])

with pymysql.connect(host="127.0.0.1", port=port, user="root", database="public") as db:
    db.query("CREATE TABLE t (k INT PRIMARY KEY)")
    db.rollback()
    db.query("INSERT INTO t VALUES (1)")
    with raises(pymysql.NotSupportedError, "ROLLBACK can't take back"):
        db.rollback()
    db.query("INSERT INTO t VALUES (2)")
    db.commit()
    db.rollback()

engine = sa.create_engine(f"mysql+pymysql://root@127.0.0.1:{port}/public")
with engine.begin() as db:
    db.execute(sa.text("INSERT INTO t VALUES (3)"))
with engine.connect() as db:
    transaction = db.begin()
    db.execute(sa.text("INSERT INTO t VALUES (4)"))
    with raises(sa.exc.NotSupportedError, "ROLLBACK can't take back"):
        transaction.rollback()
with engine.connect() as db:
    assert db.scalar(sa.text("SELECT COUNT(*) FROM t")) == 4
