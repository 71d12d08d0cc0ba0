// Package checkpoint reads and writes state.db, the file that holds a member's state at one index
// of the raft log. Package fsm decides when a checkpoint is written.
package checkpoint
