// Package linear records the operations of test clients, and checks the resulting history. It
// checks linearizability with porcupine, and the ordering guarantees of revisions. It is
// independent of the cluster and the workload.
package linear
