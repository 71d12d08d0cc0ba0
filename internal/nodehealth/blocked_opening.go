package nodehealth

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// Process is a process of a datanode.
type Process struct {
	Node        metasrv.NodeID
	Incarnation metasrv.Incarnation
	Program
}

// BlockedOpening has the failures of programs to open a region of a shared store. It outlasts the
// reports, which end when the region is reassigned. It is immutable.
type BlockedOpening struct {
	// Last is the latest report.
	Last Blocked
	// failed has the latest process of each node that has reported the region.
	failed map[metasrv.NodeID]Process
}

// With returns o with the report b, which the given incarnation of its node has sent.
func (o BlockedOpening) With(b Blocked, incarnation metasrv.Incarnation) BlockedOpening {
	if o.Last == b {
		return o
	}
	failed := map[metasrv.NodeID]Process{}
	maps.Copy(failed, o.failed)
	failed[b.Node] = Process{Node: b.Node, Incarnation: incarnation, Program: b.Program}
	return BlockedOpening{Last: b, failed: failed}
}

// Fitting returns the nodes of the processes that have the needed build or data version. If there
// are none, it returns the nodes whose builds are untried. It omits processes that have failed.
func (o BlockedOpening) Fitting(processes []Process) []metasrv.NodeID {
	var needed, untried []metasrv.NodeID
	version := o.Last.NeededVersion
	for _, p := range processes {
		switch {
		case o.failed[p.Node] == p:
		case version != 0:
			if p.LowestVersion <= version && version <= p.HighestVersion {
				needed = append(needed, p.Node)
			}
		case p.Build != "" && p.Build == o.Last.NeededBuild:
			needed = append(needed, p.Node)
		case !o.hasFailed(p.Build):
			untried = append(untried, p.Node)
		}
	}
	if len(needed) > 0 {
		return needed
	}
	return untried
}

func (o BlockedOpening) hasFailed(build string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(o.failed)), func(p Process) bool { return p.Build == build })
}

// BlockedOpenings has the BlockedOpening of each region that has not opened since. It is safe for
// concurrent use.
type BlockedOpenings struct {
	regions atomic.Pointer[map[metasrv.RegionID]BlockedOpening]
}

// Load returns the stored regions. The caller must not modify the result.
func (o *BlockedOpenings) Load() map[metasrv.RegionID]BlockedOpening {
	if regions := o.regions.Load(); regions != nil {
		return *regions
	}
	return nil
}

// Store replaces the regions.
func (o *BlockedOpenings) Store(regions map[metasrv.RegionID]BlockedOpening) {
	o.regions.Store(&regions)
}
