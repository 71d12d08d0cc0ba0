// Package peernet connects the members of a cluster.
//
// Each member has one port, on which a Mux serves two protocols. The first byte of a connection
// selects the protocol:
//
//   - Raft RPCs. The connection begins with a Handshake, which the receiver may reject.
//   - The peer protocol, for all other requests between members. Client and Link send the requests,
//     and Serve handles them.
//
// A Network provides the connections. TLS is a Network that encrypts them.
//
// The package times out connections that stall within a message. It leaves membership and the
// meaning of messages to its caller.
package peernet
