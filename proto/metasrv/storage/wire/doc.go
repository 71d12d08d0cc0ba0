// Package wire provides helpers for hand-written protobuf codecs, which produce the same bytes as
// the protobuf library but are faster. They are meant for the few messages that occur in every
// write or for every replica. proto/DESIGN.md has the measurements.
//
// The decoder accepts only the encoder's canonical form: no duplicate fields, ascending field
// numbers, and field numbers below 16. For anything else, such as unknown fields, callers fall back
// to the protobuf library.
package wire
