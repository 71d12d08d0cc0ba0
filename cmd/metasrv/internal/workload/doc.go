// Package workload runs random client operations against a cluster under test, and records them for
// package linear. It uses both the client library and raw gRPC requests, to the leader and to
// followers.
package workload
