// Package moves runs procedures: persistent multi-step operations. They migrate regions, drain and
// remove nodes, change replica counts, and rebuild missing replicas.
//
// Loop works in rounds. A round observes the cluster once (observe), plans the next step of each
// procedure (planner, planRepairs), and proposes the steps (proposeAll). Everything that must
// survive a change of the metasrv leader is in the records of package procedure. Loop's own data is
// discarded when the term ends.
package moves
