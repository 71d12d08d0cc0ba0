// Package observed provides read-only views of the cluster that combine the replicated state with
// the nodes' heartbeat reports.
//
// Cluster is such a view at one moment, used by the leader's background loops and by the API.
// Counter counts the replicas on each node. Index narrows down the tables that a list request must
// decode.
package observed
