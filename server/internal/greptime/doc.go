// Package greptime serves the protocol of GreptimeDB 0.1 and 0.2 on top of the native services.
// That protocol uses the same messages under a different protobuf package. It reports errors in the
// response header, with the gRPC status OK.
package greptime
