// Package loadgen runs an operation from many clients at once, and measures it. metactl bench and
// the comparison in bench/ use it.
//
// It has the clients' loop, histograms and reports. It also keeps the load cheap, because servers
// run on the same machine: requests are encoded before the run, and responses aren't decoded. It
// doesn't know what the operations do.
package loadgen
