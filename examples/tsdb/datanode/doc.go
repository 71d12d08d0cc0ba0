// Package datanode serves the replicas of a store. It writes, replicates and queries them over
// gRPC, and reports them to metasrv in heartbeats.
//
// Package client/datanode owns roles, leases and the in-sync set. This package stores the writes,
// and sends them to the followers.
//
// A write that failed may still be stored and readable. A retry with the same write id stores it
// only once. See DESIGN.md for details.
package datanode
