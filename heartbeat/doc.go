// Package heartbeat manages node registrations, the nodes' latest reports, and leases.
//
// Registrations are part of the replicated state. The REGISTER_NODE command registers a process and
// assigns it an incarnation. Node, Nodes and Registration read the records. A heartbeat proposes
// that command only if the registration has changed.
//
// Reports are kept in the metasrv leader's memory, for one term. Tracker holds each node's last
// report, and derives liveness from heartbeat arrivals. Session handles one heartbeat stream: it
// registers the node, passes reports to the Tracker, and responds with a lease and instructions.
// Instructions are derived from the replicated state, which the Dispatcher watches for changed
// tables.
//
// The package is independent of the transport and starts no goroutines. The Rules interface,
// implemented by the router, defines which replicas a node should have, and in which role. The
// scheduler chooses the nodes.
package heartbeat
