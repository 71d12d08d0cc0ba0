#!/usr/bin/env bash
# Usage: record.sh PROGRAMS ARCHIVE
#
# Writes the data folders of a member and three datanodes to the zip file ARCHIVE. The folder
# PROGRAMS has metasrv, metactl and kv of a release. It needs python3, and the ports 11001 to 11006.
#
# COMMIT.zip was made with the programs of that commit, and COMMIT.txt has what its datanodes report
# from these folders. These files never change. 04c172bf.zip lacks the table halves.
set -euo pipefail
bin=$(realpath "$1") archive=$(realpath "$2") tmp=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$tmp"' EXIT
cd "$tmp"
member=127.0.0.1:11004
kv() { "$bin/kv" -metasrv $member "$@"; }
metactl() { "$bin/metactl" --endpoints $member "$@"; }
put() { for i in $(seq "$1" "$2"); do kv put t "key$i" "${3:+$3$i}"; done; }
start() {
  "$bin/kv" -metasrv $member -id "$1" -addr "127.0.0.1:1100$1" -dir "node$1" serve &
  nodes[$1]=$!
}

"$bin/metasrv" server --node-id m --data-dir member --initial-cluster-state new --initial-cluster m=127.0.0.1:11005 \
  --grpc-addr $member --raft-addr 127.0.0.1:11005 --http-addr 127.0.0.1:11006 &
member_pid=$!
for id in 1 2 3; do start $id; done
metactl status --wait 1m
kv create t

# A split and a merge put these keys and their write ids into snapshots.
put 0 29 first
metactl region split 1024/0 --wait
put 20 39 split
metactl region merge 1024/8 --wait

# These writes and deletions are only in the logs. The restart begins new epochs.
put 30 49 merged
kill "${nodes[1]}" && wait "${nodes[1]}"
start 1
sleep 10
metactl status --wait 1m
put 40 59 restarted
put 0 9 ''

# The datanodes crash soon after a split.
kv create halves
for i in {0..29}; do kv put halves "key$i" "before$i"; done
metactl region split 1025/0 --wait
for i in {20..39}; do kv put halves "key$i" "after$i"; done

kill $member_pid && wait $member_pid
kill -9 "${nodes[@]}" && wait
rm -f node?/RESERVE # 64 MiB of zeros, which a datanode creates again
python3 -m zipfile -c "$archive" member node1 node2 node3
