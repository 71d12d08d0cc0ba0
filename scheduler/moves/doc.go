// Package moves drives procedures. They migrate regions, drain and remove nodes, change the number
// of replicas, and rebuild missing replicas.
//
// Loop works in rounds. A round observes the cluster once (observe), plans the next step of each
// procedure (planner, planRepairs), and proposes the steps (proposeAll).
// Everything that must survive a term is in the records of package procedure. The other data of
// Loop is lost with the term.
package moves
