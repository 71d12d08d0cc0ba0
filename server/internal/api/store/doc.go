// Package store implements the Store gRPC service, a key-value store for the database's own
// metadata.
package store
