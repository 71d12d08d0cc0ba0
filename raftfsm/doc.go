// Package raftfsm is one member of the replicated state machine.
//
// A Node runs raft, executes the committed entries, and serves reads that are as fresh as asked
// for. It knows who the members are and who leads, and it calls the duties of the metasrv leader.
// The rest of the program uses consensus through four interfaces, which Node implements:
// state.Proposer, state.Barrier, state.Viewer and state.Feed.
//
// The package contains no domain rules. Package machine executes the commands with the appliers
// that the Node is given. Packages below this one own the log (logstore), the disk (disk,
// boltfile), the connections between members (peernet) and the messages of raft (transport).
//
// DESIGN.md in this folder explains how it works.
package raftfsm
