// Package logstore keeps the raft log of a member, and the values that raft stores beside it: the
// term and the vote.
//
// A Store is raft's log store and stable store. It has two formats: Bolt is one file of
// raft-boltdb, WAL is a folder of raft-wal segments. The Store refuses what would lose acknowledged
// data:
//
//   - It returns no entry or value that differs from what was written.
//   - It drops no entry that the checkpoint on disk lacks, or that a pin holds for another member.
//   - It lets no metasrv leader truncate an entry that this member has executed.
//   - It retries no write after a failure, except for lack of space.
//
// In the first, third and fourth case it also stops the member. DESIGN.md has the reasons.
//
// The package does not know what entries mean, who the members are, or who leads. It has no timers:
// its user says when to shorten the log.
package logstore
