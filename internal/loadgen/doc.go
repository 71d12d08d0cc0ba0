// Package loadgen runs an operation from many concurrent clients, and measures throughput and
// latency. metactl bench and the etcd comparison in bench/ use it.
//
// It minimizes its own CPU use, because the servers may share the machine: requests are encoded
// before the run, and responses aren't decoded. Callers define the operations.
package loadgen
