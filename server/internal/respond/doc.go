// Package respond builds and encodes responses. It paginates lists, and keeps responses within a
// memory budget until their clients have read them.
//
// List entries are stored pre-encoded, as unknown fields of the response. They appear as regular
// fields only after a gRPC round trip, so in-process callers don't see them.
package respond
