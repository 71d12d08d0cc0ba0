// Package observed collects what the metasrv leader knows about the cluster at one moment. It
// combines the replicated state with the reports of the nodes.
//
// Cluster is such an observation. The loops of the metasrv leader use it for decisions, and the API
// shows it. Counter counts the replicas that the routes place on each node. Index selects the
// tables that a list must decode. The package decides nothing and changes nothing.
package observed
