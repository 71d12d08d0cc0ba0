#!/usr/bin/env bash
# Usage: record.sh PROGRAMS NAME
#
# Writes the data folders of a member and three datanodes to NAME.zip, and the rows that the release
# reads from them to NAME.rows. The folder PROGRAMS has metasrv, metactl and pebble of a release. It
# needs python3, and the ports 11021 to 11025.
#
# COMMIT.zip and COMMIT.rows were made with the programs of that commit, and COMMIT.txt has what its
# datanodes report from these folders. These files never change.
set -euo pipefail
bin=$(realpath "$1") name=$(realpath "$2") tmp=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$tmp"' EXIT
cd "$tmp"
member=127.0.0.1:11024
pebble() { "$bin/pebble" -metasrv $member "$@"; }
metactl() { "$bin/metactl" --endpoints $member "$@"; }
put() { for i in $(seq "$1" "$2"); do pebble put t "key$i" "$3$i"; done; }
start() {
  "$bin/pebble" -metasrv $member -id "$1" -addr "127.0.0.1:1102$1" -dir "node$1" serve &
  nodes[$1]=$!
}

"$bin/metasrv" dev --data-dir member --grpc-addr $member --http-addr 127.0.0.1:11025 &
member_pid=$!
for id in 1 2 3; do start $id; done
metactl status --wait 1m
pebble create t

# The split puts these keys into the files of Pebble.
put 10 59 first
metactl region split 1024/0 --at key40 --wait

# These writes and deletions are only in the logs. The restart begins new epochs.
put 30 49 split
kill "${nodes[1]}" && wait "${nodes[1]}"
start 1
sleep 10
metactl status --wait 1m
put 55 69 restarted
for i in {10..14}; do pebble delete t "key$i"; done
pebble cas t key20 first20 swapped20
if pebble cas t key21 other refused; then exit 1; fi

pebble scan t > "$name.rows"
kill $member_pid && wait $member_pid
kill -9 "${nodes[@]}" && wait
rm -f node?/RESERVE # 64 MiB of zeros, which a datanode creates again
python3 -m zipfile -c "$name.zip" member node1 node2 node3
