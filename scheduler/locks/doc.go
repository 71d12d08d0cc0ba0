// Package locks expires lock holders (sessions, like etcd leases) that are not renewed, which
// releases their locks and election candidacies. While the raft log rejects writes, it accepts
// renewals in memory. Package lock defines the rules.
package locks
