// Package fsm connects the state machine of package machine to raft and to the disk.
//
// FSM executes committed entries. Applied shows the resulting state to readers. Checkpointer writes
// the state to the disk in the background. The snapshot store sends the state to lagging members,
// and installs a state that this member receives. The package doesn't know who leads.
//
// The lock of the Checkpointer is taken before the lock of the FSM.
package fsm
