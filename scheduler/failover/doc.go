// Package failover elects a new leader for each region whose leader is unavailable.
//
// Loop works in rounds. A round observes the cluster and chooses the new leaders (planner). Then it
// proposes ChangeRegions commands (elect, shrinkInSyncSets). It replaces three kinds of leaders:
//
//   - Leaders on failed nodes. Such a node has been silent for longer than its lease, and all its
//     leases have ended (node.go).
//   - Leaders that are missing on their node or fail to start leading (repair.go).
//   - Leaders stuck in an abandoned leader transfer (repair.go).
//
// Failover halts in maintenance mode, in quarantine, and while too many nodes are silent at once
// (halt.go). heartbeat/DESIGN.md proves that a region never has two writers.
//
// Loop also hands over the regions of stopping nodes, even in maintenance mode (stop.go), and
// the regions of suspects and full disks (unfit.go).
package failover
