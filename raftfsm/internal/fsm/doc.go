// Package fsm connects the state machine of package machine to raft and to the disk.
//
// FSM applies committed entries. AppliedState exposes the resulting state to readers. Checkpointer
// writes the state to disk in the background. The snapshot store sends snapshots to lagging members
// and installs received ones. The package is independent of leadership.
//
// Lock order: Checkpointer.mu before FSM.mu.
package fsm
