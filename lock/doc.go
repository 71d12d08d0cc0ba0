// Package lock implements locks and elections. A holder is like a lease in etcd. Both consist of
// claims on a name, in the order of their arrival. The first claim owns the name. An election is a
// lock with a value.
//
// A holder has claims on names, and keeps them as long as it is renewed. Holders expire in leader
// time. The command that removes a holder names the holder's last renewal, so a later renewal
// prevents the removal (rule 5 of docs/correctness.md).
//
// When a claim becomes the first, it gets a fencing token, which is the revision at that moment
// (rule 7). A resource that the name protects must refuse a token that is lower than one it has
// seen.
package lock
