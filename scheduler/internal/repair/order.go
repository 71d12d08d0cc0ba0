// Package repair has the rules for rebuilding lost replicas that the metasrv leader and the
// simulator share: the order of repairs, how far they may fill a datanode, and how long they take.
package repair

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Task is a region that lacks replicas.
type Task struct {
	Region metasrv.RegionID
	// Source is the node of the region leader, which sends the copies.
	Source metasrv.NodeID
	// Copies is the number of complete replicas on working nodes.
	Copies int
	// Missing is the number of replicas to rebuild, and Bytes what is left to copy for them.
	Missing int
	Bytes   uint64
	// backlog is the work of Source for this task and all that follow it.
	backlog uint64
}

// overheadBytes is what a node could copy while a new replica waits for heartbeats.
const overheadBytes = 1 << 20

// work returns the cost of the task in bytes.
func (t Task) work() uint64 { return t.Bytes + uint64(t.Missing)*overheadBytes }

// Sort puts the regions with the fewest copies first. Among equals, the source with the most work
// left comes first, because it decides when the repair ends.
func Sort(tasks []Task) {
	slices.SortFunc(tasks, func(a, b Task) int {
		return cmp.Or(cmp.Compare(a.Copies, b.Copies), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Region, b.Region))
	})
	backlogs := map[metasrv.NodeID]uint64{}
	for i, t := range slices.Backward(tasks) {
		backlogs[t.Source] += t.work()
		tasks[i].backlog = backlogs[t.Source]
	}
	slices.SortFunc(tasks, func(a, b Task) int {
		return cmp.Or(cmp.Compare(a.Copies, b.Copies), cmp.Compare(b.backlog, a.backlog), cmp.Compare(a.Region, b.Region))
	})
}

// Bottlenecks returns the sources that have more to send than the average of the given number of
// nodes. They should receive copies only if no other node is free.
func Bottlenecks(tasks []Task, nodes int) (sources []metasrv.NodeID) {
	bySource, total := workBySource(tasks)
	for source, work := range bySource {
		if work > total/uint64(max(1, nodes)) {
			sources = append(sources, source)
		}
	}
	return sources
}

func workBySource(tasks []Task) (bySource map[metasrv.NodeID]uint64, total uint64) {
	bySource = map[metasrv.NodeID]uint64{}
	for _, t := range tasks {
		bySource[t.Source] += t.work()
		total += t.work()
	}
	return bySource, total
}

// Ceilings returns the limits for the target of a repair, in the order in which to try them. An
// urgent region has only one copy, or too few for writes. It may take more of a survivor.
func Ceilings(urgent bool) []placement.Ceiling {
	ceilings := []placement.Ceiling{{Disk: placement.DiskNearlyFullRatio, Writes: 0.9}}
	if urgent {
		ceilings = append(ceilings, placement.Ceiling{Disk: 0.9})
	}
	return ceilings
}
