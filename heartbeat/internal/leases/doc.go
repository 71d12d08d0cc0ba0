// Package leases tracks the leases that one node may still hold, and the regions that are withheld
// from it. It doesn't decide who gets a lease. heartbeat/LEASES.md has the proof that leases are
// safe.
package leases
