// Package reconcile compares the reports of one node with the replicated state, and derives its
// instructions. It also detects rolled-back disks, and holds back drops that could lose rows.
package reconcile
