// Package heartbeat owns the nodes: their registrations, their latest reports and their leases.
//
// Registrations are part of the replicated state. The command REGISTER_NODE registers a process and
// gives it an incarnation. Node, Nodes and Incarnation read the records. A heartbeat proposes a
// command only if the node itself has changed.
//
// The latest reports are in the memory of the metasrv leader, for one term. Tracker holds the last
// report of each node, and derives from the node's silence whether it is live. Session handles the
// heartbeats of one stream. It registers the node, passes the report to the Tracker, and responds
// with a lease and with instructions. The instructions follow from the replicated state. The
// Dispatcher finds the tables that have changed there.
//
// The package knows no transport and starts no goroutines. Rules, which the router implements, say
// which replicas a node should have, and in which role. The scheduler chooses the nodes.
package heartbeat
