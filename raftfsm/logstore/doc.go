// Package logstore stores a member's raft log, term and vote.
//
// A Store is raft's log store and stable store. It has two formats: Bolt is one raft-boltdb file,
// and WAL is a folder of raft-wal segments. The Store protects acknowledged data:
//
//   - It verifies the checksum of each entry and value, and stops the member on a mismatch.
//   - It only compacts entries that are checkpointed and not pinned for a lagging member.
//   - It stops the member if a metasrv leader tries to truncate an applied entry.
//   - It stops the member after a failed write, unless the cause is a full disk.
//
// DESIGN.md explains why. The package treats entries as opaque, and leaves membership, leadership
// and the timing of compactions to its caller.
package logstore
