// Package transport carries the messages of raft between members, and corrects what hashicorp/raft
// v1.7.3 does wrong with them.
//
// Transport is raft's transport. The sender corrects each message. It limits replication to members
// that are down, slow or new, so that they don't disturb the others. The member that receives a
// message checks it before raft gets it, because the sender may run an earlier build.
//
// The package does not decide who leads or who the members are. It asks its user for that.
package transport
