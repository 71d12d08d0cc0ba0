// Package nodes is the gRPC service Heartbeat: the streams of datanodes and frontends. Liveness and
// leases are in package heartbeat.
package nodes
