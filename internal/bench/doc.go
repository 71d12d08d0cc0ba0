// Package bench implements the benchmarks of "metactl bench". metactl parses the flags and prints
// the report.
//
// NewRunner validates a benchmark's options, and Run generates the load. Clients send pre-encoded
// requests over raw connections (package loadgen), because the client library would take CPU from
// servers on the same machine. A benchmark deletes its data afterwards, even if interrupted. It
// refuses to run against a non-empty cluster unless Options.Confirmed is set.
package bench
