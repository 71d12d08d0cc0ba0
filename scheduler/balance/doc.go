// Package balance decides which replicas and region leaders move, so that the nodes of a cluster
// are used evenly.
//
// A Planner takes a snapshot of the cluster and returns decisions with their reasons. It is
// deterministic: it reads no clock or replicated state, and executes nothing. The metasrv leader
// and the simulator can therefore run the same code.
//
// DESIGN.md of package scheduler describes the model.
package balance
