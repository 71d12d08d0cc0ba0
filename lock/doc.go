// Package lock implements distributed locks and elections. Each lock or election is a named FIFO
// queue of claims, and the claim at the head owns it. An election is a lock with a value.
//
// Each claim belongs to a holder: a lock session, like an etcd lease. A holder keeps its claims as
// long as it is renewed within its TTL, measured in leader time. An expiry command carries the time
// of the holder's last renewal, so a later renewal prevents the expiry (rule 5 of
// docs/correctness.md).
//
// When a claim reaches the head of its queue, the current revision becomes its fencing token (rule
// 7). A resource protected by the lock must reject any token lower than the highest it has seen.
package lock
