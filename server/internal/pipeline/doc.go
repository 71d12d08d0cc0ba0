// Package pipeline is what happens to each gRPC call before and after its handler. It receives the
// request within the limits, authorizes the caller, and checks that this member may serve the call.
// Afterwards it fills the response header, converts errors and panics, audits, measures and logs.
// Package rpcspec says how each method is treated.
package pipeline
