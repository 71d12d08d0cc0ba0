// Package wire encodes and decodes the fields of protobuf messages by hand. It writes the same
// bytes as protobuf, in less time. It is for the few messages that are in every write, or that
// exist for each replica. The code for each message is in the packages that use this one.
// proto/DESIGN.md has the measurements.
//
// The package reads only what it would write: each field at most once, in the order of field
// numbers, and with numbers below 16. Callers leave anything else, such as unknown fields, to
// protobuf.
package wire
