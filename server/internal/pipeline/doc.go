// Package pipeline implements the interceptors around every gRPC handler. Before the handler, it
// applies limits, authorizes the caller and checks leadership. Afterwards it fills the response
// header, converts errors and panics, and records audit entries, metrics and logs. Package rpcspec
// defines the per-method policy.
package pipeline
