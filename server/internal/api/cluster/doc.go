// Package cluster is the gRPC service Cluster: status, settings, sessions, nodes, groups, regions,
// their load, and procedures.
package cluster
