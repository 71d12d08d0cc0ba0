// Package nodes implements the Heartbeat gRPC service for datanodes and frontends. Liveness and
// leases are in package heartbeat.
package nodes
