// Package balance decides which replicas and region leaders move, so that the nodes of a cluster
// are used evenly.
//
// A Planner gets a snapshot of the cluster, and returns decisions with their reasons. It knows
// neither clocks nor the state of metasrv, and changes nothing itself. So the metasrv leader and
// the simulator run the same code, and the same input gives the same decisions.
//
// DESIGN.md of package scheduler describes the model.
package balance
