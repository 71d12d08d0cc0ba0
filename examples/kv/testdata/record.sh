#!/usr/bin/env bash
# Usage: record.sh PROGRAMS ARCHIVE
#
# Writes the data folders of a member and three datanodes to the zip file ARCHIVE. The folder
# PROGRAMS has metasrv, metactl and kv of a release. It needs python3, and the ports 11001 to 11006.
#
# This script made 04c172bf.zip with the programs of that commit. 04c172bf.txt has what the
# datanodes of that commit report from these folders. Both files never change.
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

kill $member_pid && wait $member_pid
kill -9 "${nodes[@]}" && wait
python3 -m zipfile -c "$archive" member node1 node2 node3
