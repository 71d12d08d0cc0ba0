// Package peernet connects the members of a cluster.
//
// Each member has one port, which a Mux shares between two protocols. The first byte of a
// connection names its protocol:
//
//   - The protocol of raft. Such a connection begins with a Handshake, which a Gate admits or
//     refuses.
//   - The peer protocol, in which members send each other requests that are not raft messages.
//     Client and Link send them, and Serve handles them.
//
// A Network connects members. TLS is a Network that encrypts.
//
// The package limits how long a peer may be silent within a message. It does not decide which
// members may connect, and it does not know what the messages mean.
package peernet
