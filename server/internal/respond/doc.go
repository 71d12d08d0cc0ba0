// Package respond builds and encodes responses. It splits lists into pages, and keeps responses
// within a memory budget until their clients have read them.
//
// The entries of a page are stored encoded, as unknown fields of the response. So only a caller
// behind a gRPC connection sees them as fields.
package respond
