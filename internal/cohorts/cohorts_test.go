package cohorts

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// node describes a datanode of a cohort with version 2.
type node struct {
	lowest, highest, stored uint32
	isEmpty, isDrained      bool
	// silence is the state of a node that has not reported in this term.
	silence metasrvpb.NodeState
}

func (n node) status(id int) heartbeat.NodeStatus {
	record := &storagepb.NodeRecord{Incarnation: 1, Info: &metasrvpb.NodeInfo{DataVersions: &metasrvpb.DataVersionRange{Lowest: n.lowest, Highest: n.highest}}}
	if n.isDrained {
		record.Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
	}
	return heartbeat.NodeStatus{ID: metasrv.NodeID(id), Record: record, State: n.silence, Heard: n.silence == 0, StoredDataVersion: n.stored}
}

func TestPlan(t *testing.T) {
	const down, unknown = metasrvpb.NodeState_NODE_STATE_DOWN, metasrvpb.NodeState_NODE_STATE_UNKNOWN
	upgraded := node{lowest: 1, highest: 4}
	for name, test := range map[string]struct {
		nodes                []node
		heldAt               uint32
		isRestored, isPaused bool
		// want is 0 if the version must not rise.
		want    uint32
		awaited []uint64
	}{
		"no nodes":              {heldAt: 3},
		"nothing new":           {nodes: []node{{lowest: 1, highest: 2}}},
		"common version":        {nodes: []node{upgraded, {lowest: 2, highest: 3}}, want: 3},
		"old node":              {nodes: []node{upgraded, {lowest: 1, highest: 2}}, awaited: []uint64{2}},
		"old node is down":      {nodes: []node{upgraded, {lowest: 1, highest: 2, silence: down}}, awaited: []uint64{2}},
		"new node is down":      {nodes: []node{upgraded, {lowest: 1, highest: 4, silence: down}}, want: 4},
		"new metasrv leader":    {nodes: []node{upgraded, {lowest: 1, highest: 4, silence: unknown}}, awaited: []uint64{2}},
		"old node is empty":     {nodes: []node{upgraded, {isEmpty: true}}, awaited: []uint64{2}},
		"old node is draining":  {nodes: []node{upgraded, {isDrained: true}}, awaited: []uint64{2}},
		"old node is drained":   {nodes: []node{upgraded, {isDrained: true, isEmpty: true}}, want: 4},
		"held":                  {nodes: []node{upgraded}, heldAt: 2},
		"held above":            {nodes: []node{upgraded}, heldAt: 3, want: 3},
		"skipped release":       {nodes: []node{{lowest: 3, highest: 4}}, awaited: []uint64{1}},
		"no replicas":           {nodes: []node{{lowest: 3, highest: 4, isEmpty: true}}, want: 4},
		"no common version":     {nodes: []node{{lowest: 3, highest: 3, isEmpty: true}, {lowest: 4, highest: 4, isEmpty: true}}, awaited: []uint64{2}},
		"quarantine":            {nodes: []node{upgraded}, isRestored: true, isPaused: true},
		"record from a backup":  {nodes: []node{upgraded, {lowest: 1, highest: 4, silence: down}}, isRestored: true, awaited: []uint64{2}},
		"stored before restore": {nodes: []node{{lowest: 1, highest: 4, stored: 3}}, heldAt: 2, isRestored: true, isPaused: true, want: 3},
		"stored elsewhere":      {nodes: []node{{lowest: 1, highest: 4, stored: 3}}, heldAt: 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := &cohort{version: 2, heldAt: test.heldAt}
			if test.isRestored {
				c.firstIncarnation = 100
			}
			for i, n := range test.nodes {
				c.add(n.status(i+1), !n.isEmpty)
			}
			if got := c.plan(test.isRestored, test.isPaused).GetDataVersion(); got != test.want {
				t.Errorf("the version rises to %d, want %d", got, test.want)
			}
			var awaited []uint64
			for _, n := range c.describe().AwaitedNodes {
				awaited = append(awaited, n.NodeId)
			}
			if !slices.Equal(awaited, test.awaited) {
				t.Errorf("the version waits for the nodes %v, want %v", awaited, test.awaited)
			}
		})
	}
}
