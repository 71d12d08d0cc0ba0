#!/usr/bin/env bash
# Usage: record.sh PROGRAMS ARCHIVE
#
# Writes the data folders of two datanodes to the zip file ARCHIVE. The folder PROGRAMS has metasrv,
# metactl and tsdb of a release. It needs curl, mariadb, python3, and the ports 11011 to 11016.
#
# COMMIT.zip was made with the programs of that commit, and COMMIT.txt lists the content of these
# folders. These files never change. 04c172bf.zip lacks the table series.
set -euo pipefail
bin=$(realpath "$1") archive=$(realpath "$2") tmp=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$tmp"' EXIT
cd "$tmp"
member=127.0.0.1:11013
metactl() { "$bin/metactl" --endpoints $member "$@"; }
sql() { mariadb --no-defaults --skip-ssl --default-character-set utf8mb4 -h 127.0.0.1 -P 11015 public -e "$1"; }
point() { curl -fsS --noproxy '*' 'http://127.0.0.1:11016/write?db=public&precision=s' --data-binary "$1"; }
start() {
  "$bin/tsdb" datanode --metasrv $member --node-id "$1" --listen "127.0.0.1:1101$1" --data-dir "node$1" &
  nodes[$1]=$!
}
settle() { sleep 10 && metactl status --wait 3m; }

"$bin/metasrv" dev --data-dir member --grpc-addr $member --http-addr 127.0.0.1:11014 &
member_pid=$!
start 1
start 2
"$bin/tsdb" frontend --metasrv $member --mysql-listen 127.0.0.1:11015 --http-listen 127.0.0.1:11016 &
for _ in {1..120}; do sql 'SELECT 1' && break || sleep 1; done
settle

sql "CREATE TABLE halves (k BIGINT PRIMARY KEY, v TEXT); INSERT INTO halves VALUES (1, 'a'), (2, 'b'), (11, 'c'), (12, 'd')"
metactl region split 1024/0 --at 10 --wait
sql "CREATE TABLE merged (k BIGINT PRIMARY KEY) PARTITION BY HASH (k) PARTITIONS 2; INSERT INTO merged VALUES (1), (2), (3), (4)"
metactl region merge 1025/0 --wait
sql "CREATE TABLE truncated (k BIGINT PRIMARY KEY); INSERT INTO truncated VALUES (1); TRUNCATE TABLE truncated; INSERT INTO truncated VALUES (2)"
sql "CREATE TABLE all_types (b BOOLEAN, i BIGINT, u BIGINT UNSIGNED, f DOUBLE, s TEXT, x BLOB, ts DATETIME(6) NOT NULL);
  INSERT INTO all_types VALUES (true, -9223372036854775807, 18446744073709551615, 0.5, 'größe', x'00ff', '2026-01-01 00:00:00.000001');
  INSERT INTO all_types (ts) VALUES ('2026-01-01'), ('2026-01-01')"
sql "CREATE TABLE altered (host VARCHAR(64), ts DATETIME(6), busy DOUBLE, nice DOUBLE, PRIMARY KEY (host, ts));
  INSERT INTO altered VALUES ('a', '2200-01-01', 0.1, 0.2);
  ALTER TABLE altered ADD COLUMN idle DOUBLE, RENAME COLUMN busy TO used, COMMENT 'ttl=30d';
  ALTER TABLE altered DROP COLUMN nice, ADD COLUMN zone VARCHAR(64) PRIMARY KEY"
point 'points,host=a used=5i 1767225600'

# A series with two chunks and a late row, and a batch whose columns are mostly NULL.
for i in {1..22}; do point "series,host=a used=$i $((1767225600 + 10 * i))"; done
point 'series,host=a used=0.5,note="late" 1767225615'
point "$(for i in {1..8}; do echo "series,host=b$i field$i=$i 1767225600"; done)"

# The restart begins new epochs.
kill "${nodes[1]}" && wait "${nodes[1]}"
start 1
settle
sql "INSERT INTO halves VALUES (2, 'replaced'), (13, 'e'); INSERT INTO altered VALUES ('a', '2200-01-01', 0.3, 0.4, 'eu')"
point 'points,host=a free=2.5 1767225600'

# Node 1 crashes with the last rows in SQLite's write-ahead logs. Node 2 stops cleanly.
kill -9 $member_pid "${nodes[1]}"
kill "${nodes[2]}" && wait "${nodes[2]}"
rm -f node?/RESERVE # 64 MiB of zeros, which a datanode creates again
python3 -m zipfile -c "$archive" node1 node2
