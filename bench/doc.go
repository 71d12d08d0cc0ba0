// Command bench compares metasrv with etcd on one machine. Each store is a cluster of three
// processes on loopback, with default settings. The stores get the same load in turn, so that other
// work on the machine affects both. The program prints one line for each measurement.
//
// `make bench-etcd` builds everything and runs it. docs/performance.md explains the measurements.
// `make bench-kit` runs "bench kit", which compares datanodes on package replicated with etcd
// and dragonboat.
// `make bench-zones` runs "bench zones", which compares latencies between three distant zones.
package main
