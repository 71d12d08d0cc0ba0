// Package greptime serves the protocol of GreptimeDB 0.1 and 0.2 on top of the native services.
// That protocol has the same messages in another package. It reports an error in the header of a
// response whose gRPC status is OK.
package greptime
