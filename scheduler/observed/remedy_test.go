package observed

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// The step that helps most regions is the best one. Ties go to the easier step.
func TestBestRemedy(t *testing.T) {
	const start, add = metasrvpb.RegionStep_REGION_STEP_START_NODE, metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA
	m := remedies{}
	if best := m.Best(); best != nil {
		t.Errorf("without regions, it is %v", best)
	}
	check := func(kind metasrvpb.RegionStep, node, regions, example uint64) {
		t.Helper()
		if b := m.Best(); b.GetStep() != kind || b.GetNodeId() != node || b.GetRegions() != regions || b.GetRegionId() != example {
			t.Errorf("the best step is %v", b)
		}
	}
	region := func(id uint64) *storagepb.RegionRecord { return &storagepb.RegionRecord{RegionId: id} }
	m.add(region(1), remedyStep{kind: add})
	m.add(region(1), remedyStep{kind: start, node: 8})
	m.add(region(1), remedyStep{kind: start, node: 7})
	check(start, 7, 1, 1)
	m.add(region(2), remedyStep{kind: add})
	check(add, 0, 2, 1)
}

// What helps a region depends on the condition of its replica on datanode 2. short is the best step
// if the region only lacks this replica, and revived is the best step if nobody else can lead it.
func TestStepForCondition(t *testing.T) {
	const (
		wait, start, storage = metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE, metasrvpb.RegionStep_REGION_STEP_START_NODE, metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE
		disk, add, move      = metasrvpb.RegionStep_REGION_STEP_MEND_DISK, metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA, metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA
		fallback             = metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE
		replica              = 7
	)
	beats := heartbeat.DefaultConfig()
	absent := func(a heartbeat.NodeAbsence) func(*Cluster) {
		return func(c *Cluster) { c.Absent[replica] = a }
	}
	for _, test := range []struct {
		name           string
		arrange        func(c *Cluster)
		short, revived metasrvpb.RegionStep
	}{
		{"silent", func(c *Cluster) { c.nodeCache[2].failed = true }, start, start},
		{"down", func(c *Cluster) {
			c.nodeCache[2].failed, c.nodeCache[2].state = true, metasrvpb.NodeState_NODE_STATE_DOWN
		}, start, start},
		{"sends no reports", func(c *Cluster) {
			c.nodeCache[2].failed, c.nodes[2] = true, heartbeat.NodeStatus{Heard: true, Unreported: beats.SuspectAfter}
		}, disk, disk},
		{"has just started", absent(heartbeat.NodeAbsence{For: beats.DownAfter - 1}), wait, wait},
		{"has lacked it for long", absent(heartbeat.NodeAbsence{For: beats.DownAfter}), add, disk},
		{"with an earlier state of the disk", absent(heartbeat.NodeAbsence{SetBack: true}), storage, storage},
		{"doesn't begin to lead", func(c *Cluster) { c.Unable[replica] = heartbeat.PendingPromotion{} }, wait, wait},
		{"refuses to lead", func(c *Cluster) { c.Unable[replica] = heartbeat.PendingPromotion{Refusal: "no space"} }, disk, disk},
		{"removed", func(c *Cluster) { delete(c.nodeCache, 2) }, add, fallback},
		{"lacks rows", func(*Cluster) {}, move, fallback},
	} {
		t.Run(test.name, func(t *testing.T) {
			now := time.Now()
			tracker, err := heartbeat.NewTracker(beats, 1, now)
			if err != nil {
				t.Fatal(err)
			}
			c := New(clustertest.New(t).View(), tracker, nil, now)
			if _, err := c.Nodes(); err != nil {
				t.Fatal(err)
			}
			c.nodeCache = map[metasrv.NodeID]*cachedNode{2: {state: metasrvpb.NodeState_NODE_STATE_LIVE, registration: metasrv.Registration{KeepsLeases: true}}}
			test.arrange(c)
			region := &storagepb.RegionRecord{Replicas: []*storagepb.ReplicaRecord{{ReplicaId: replica, NodeId: 2, InSync: test.short != move}}}
			u, short, revived := c.NewRegionHealthCounter(false), remedies{}, remedies{}
			u.addReplicationSteps(short, region, 1)
			u.addRecoverySteps(revived, region, fallback)
			if got := short.Best().GetStep(); got != test.short {
				t.Errorf("for a region that lacks it: %s, want %s", got, test.short)
			}
			if got := revived.Best().GetStep(); got != test.revived {
				t.Errorf("for a region that nobody leads: %s, want %s", got, test.revived)
			}
		})
	}
}

// Each step of the protocol must have its place in the order.
func TestStepsAreOrdered(t *testing.T) {
	for kind := range metasrvpb.RegionStep_name {
		if kind != 0 && !slices.Contains(remedyKindsByEffort, metasrvpb.RegionStep(kind)) {
			t.Errorf("steps lacks %s", metasrvpb.RegionStep(kind))
		}
	}
}
