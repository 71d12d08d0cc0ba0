// Package nodes joins the in-memory state of each node under one mutex, records heartbeats and
// grants leases. The packages that own the parts of that state do no locking.
package nodes
