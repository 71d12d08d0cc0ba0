// Package locks implements the Lock and Election gRPC services, including the blocking waits. The
// state machine logic is in package lock.
//
// A holder is a lock session, like an etcd lease. A claim is a holder's entry in the queue of a
// lock or an election.
package locks
