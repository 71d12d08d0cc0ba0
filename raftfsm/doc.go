// Package raftfsm implements one member of the replicated state machine.
//
// A Node runs raft, applies committed entries, and serves linearizable and stale reads. It tracks
// membership and leadership, and runs the leader-only loops (duties). The rest of the program uses
// consensus through four interfaces that Node implements: state.Proposer, state.Barrier,
// state.Viewer and state.Feed.
//
// The package contains no domain rules. Package machine executes the commands with the configured
// appliers. Subpackages own the log (logstore), the disk (disk, boltfile), the connections between
// members (peernet) and raft's messages (transport).
//
// DESIGN.md in this folder explains the design.
package raftfsm
