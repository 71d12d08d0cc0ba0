// Package procedure implements durable multi-step operations, such as moving a replica,
// transferring a region's leadership, or draining a node. Each step is one command that atomically
// advances the procedure's record and changes the region. A new metasrv leader can therefore resume
// each procedure at its current step.
//
// Plan chooses the next step. It is a pure function of the record and of an observation of the
// region. The package doesn't send messages, wait or choose nodes. Package scheduler/moves drives
// the procedures.
package procedure
