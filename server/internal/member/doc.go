// Package member wraps the raft node with the facilities that all gRPC services share: reads,
// proposals, leadership state, response headers and graceful shutdown.
//
// Each consuming package declares its own interface with the Member methods that it uses.
package member
