// Package locks has the gRPC services Lock and Election. It makes callers wait for their claims.
// The rules are in package lock.
package locks
