// Package cluster implements the Cluster gRPC service: status, settings, sessions, nodes, groups,
// regions, load and procedures.
package cluster
