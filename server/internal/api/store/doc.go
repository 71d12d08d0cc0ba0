// Package store is the gRPC service Store: keys and values for the database's own metadata.
package store
