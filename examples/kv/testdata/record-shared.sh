#!/usr/bin/env bash
# Usage: record-shared.sh PROGRAMS NAME
#
# Writes the data folder of a member and a shared store to NAME.zip, and the SHA-256 of each value
# that the release reads from them to NAME.rows. The folder PROGRAMS has metasrv, metactl and kv of a
# release. It needs python3, and the ports 11001 to 11006.
#
# shared-COMMIT.zip and shared-COMMIT.rows were made with the programs of that commit. They never change.
set -euo pipefail
bin=$(realpath "$1") name=$(realpath "$2") tmp=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$tmp"' EXIT
cd "$tmp"
member=127.0.0.1:11004
kv() { "$bin/kv" -metasrv $member "$@"; }
metactl() { "$bin/metactl" --endpoints $member "$@"; }
put() { for i in $(seq "$1" "$2"); do kv put t "key$i" "${3:+$3$i}"; done; }
start() {
  "$bin/kv" -metasrv $member -id "$1" -addr "127.0.0.1:1100$1" -store store serve &
  nodes[$1]=$!
}

"$bin/metasrv" server --node-id m --data-dir member --initial-cluster-state new --initial-cluster m=127.0.0.1:11005 \
  --grpc-addr $member --raft-addr 127.0.0.1:11005 --http-addr 127.0.0.1:11006 &
member_pid=$!
for id in 1 2; do start $id; done
metactl status --wait 1m
kv create-shared t

# All regions get a checkpoint. The first region also gets large values, so its snapshot has parts.
regions=(store/*/1024/*)
last_batch() { find "${regions[0]}" -path '*/log/*' | sort | tail -n 1; }
for n in {0..599}; do
  before=$(last_batch)
  put "$n" "$n" first
  [ "$(last_batch)" = "$before" ] || kv put t "key$n" "$(printf '%100000d' "$n")"
done

# A dropped table leaves a tombstone.
kv create-shared dropped
kv put dropped key value
metactl table drop dropped --yes --wait

# The next owners store fences. The later writes and deletions are only in the logs.
kill -9 "${nodes[1]}" && { wait "${nodes[1]}" || true; }
start 1
put 10 29 reopened
put 0 9 ''

for n in {0..599}; do echo "key$n $(kv get t "key$n" | head -c -1 | sha256sum | cut -c 1-16)"; done > "$name.rows"
kill $member_pid && wait $member_pid
kill -9 "${nodes[@]}" && wait
python3 -m zipfile -c "$name.zip" member store
