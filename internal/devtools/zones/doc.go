// Package zones runs members, datanodes and clients on the hosts of package hosts, in three zones
// whose network fails. make zones runs its tests, and make bench-zones uses its Topology.
//
// Each process has a host of its own. Member 1 and datanode 1 are in zone a, number 2 in b, number
// 3 in c, number 4 in a again. Each zone has a client host. The test watches from a host outside
// the zones. All processes have their default timeouts, and the bounds are in real time.
//
// Each test logs the times that it has measured. A failed test also logs the status and the events
// of its cluster, and keeps the logs of the processes.
package zones
