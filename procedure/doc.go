// Package procedure has changes in several steps, such as moving a replica, handing over the
// leadership of a region, or draining a node. Each step is one command. The command advances the
// record and changes the region, or does neither. So a new metasrv leader can continue each
// procedure at its current step.
//
// Plan chooses the next step. It is a pure function of the record and of an observation of the
// region. The package doesn't send messages, wait or choose nodes. Package scheduler/moves drives
// the procedures.
package procedure
