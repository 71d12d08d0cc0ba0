package groups

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	nodeLive = metasrvpb.NodeState_NODE_STATE_LIVE
	nodeDown = metasrvpb.NodeState_NODE_STATE_DOWN
)

// held is the default lease with its margin.
const held = 3150 * time.Millisecond

// threeMembers returns nodes 1, 2 and 3. They are live and in sync, and their logs are equally
// long.
func threeMembers(change ...func(m []GroupMember)) []GroupMember {
	var members []GroupMember
	for id := range metasrv.NodeID(3) {
		members = append(members, GroupMember{
			ID: id + 1, InSync: true, Registered: true, Incarnation: metasrv.Incarnation(10 + id + 1), CanWrite: true, State: nodeLive,
			Report: GroupReport{Epoch: 4, Version: 9, LogEpoch: 4, LogSequence: 50},
		})
	}
	members[0].Report.Leads = true
	for _, c := range change {
		c(members)
	}
	return members
}

func silent(at int) func([]GroupMember) {
	return func(m []GroupMember) { m[at].Silence, m[at].State = held+time.Millisecond, nodeDown }
}

func TestGroupPlan(t *testing.T) {
	for name, test := range map[string]struct {
		group   *storagepb.GroupRecord // by default its epoch is 4 and its writer is node 1
		members []GroupMember
		leased  bool
		paused  string
		known   time.Duration
		elect   metasrv.NodeID
		failed  bool
		problem string
		// waits is true if another writer is needed, but the lease of the current one has not
		// ended.
		waits bool
	}{
		"all is well":                  {members: threeMembers()},
		"silent, still leads":          {members: threeMembers(silent(0)), leased: true, waits: true},
		"suspected, still leads":       {members: threeMembers(func(m []GroupMember) { m[0].Silence = 3 * time.Second }), leased: true, waits: true},
		"silent for less":              {members: threeMembers(func(m []GroupMember) { m[0].Silence = held })},
		"failed":                       {members: threeMembers(silent(0)), elect: 2},
		"failed, in maintenance":       {members: threeMembers(silent(0)), paused: "disks", problem: "disks"},
		"handing over, in maintenance": {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(), paused: "disks", elect: 3},
		"most advanced":                {members: threeMembers(silent(0), func(m []GroupMember) { m[2].Report.LogSequence++ }), elect: 3},
		"later epoch, shorter log": {members: threeMembers(silent(0), func(m []GroupMember) {
			m[1].Report.LogSequence, m[2].Report.LogEpoch, m[2].Report.LogSequence = 99, 5, 1
		}), elect: 3},
		"not in sync": {members: threeMembers(silent(0), func(m []GroupMember) { m[1].InSync = false }), elect: 3},
		"not live":    {members: threeMembers(silent(0), silent(1)), elect: 3},
		"keeps no leases": {
			members: threeMembers(silent(0), func(m []GroupMember) { m[1].CanWrite = false }), elect: 3,
		},
		"claims don't count": {members: threeMembers(silent(0), func(m []GroupMember) { m[2].Report.Leads = true }), elect: 2},
		"nobody is left": {
			members: threeMembers(silent(0), silent(1), func(m []GroupMember) { m[2].InSync = false }), problem: "none of the other nodes in sync",
		},
		"writer keeps no leases any more": {
			members: threeMembers(silent(0), func(m []GroupMember) { m[0].CanWrite = false }), problem: "nobody can take over",
		},
		"writer lost its storage":         {members: threeMembers(func(m []GroupMember) { m[0].InSync = false }), elect: 2},
		"writer lost its storage, leased": {members: threeMembers(func(m []GroupMember) { m[0].InSync = false }), leased: true, waits: true},
		"writer was removed":              {members: threeMembers(func(m []GroupMember) { m[0] = GroupMember{ID: 1, InSync: true} }), elect: 2, failed: true},
		"writer was set back":             {members: threeMembers(func(m []GroupMember) { m[0].SetBack = true }), elect: 2, failed: true},
		"follower was set back":           {members: threeMembers(silent(0), func(m []GroupMember) { m[1].SetBack = true }), elect: 3},
		"writer is unable":                {members: threeMembers(func(m []GroupMember) { m[0].Unable = true }), elect: 2},
		"all were unable": {
			members: threeMembers(func(m []GroupMember) { m[0].Unable, m[1].Avoided, m[2].Avoided = true, true, true }), problem: "told to write",
		},
		"writer has left":                           {members: threeMembers()[1:], elect: 2},
		"writer has left, leased":                   {members: threeMembers()[1:], leased: true, waits: true},
		"handing over":                              {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(), leased: true},
		"handing over, lease ended":                 {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(), elect: 3},
		"handing over, writer failed":               {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(silent(0)), elect: 3},
		"handing over, successor is down":           {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(silent(2)), leased: true, elect: 1},
		"handing over, successor was not heard yet": {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(func(m []GroupMember) { m[2].State = metasrvpb.NodeState_NODE_STATE_UNKNOWN }), leased: true},
		"handing over, both are down":               {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(silent(0), silent(2)), elect: 2},
		"handing over, successor has left":          {group: &storagepb.GroupRecord{SuccessorNodeId: 1}, members: threeMembers()[:2], leased: true, elect: 1},
		"handing over, successor lost data":         {group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(func(m []GroupMember) { m[2].InSync = false }), leased: true, elect: 1},
		"handing over, writer has stopped": {
			group: &storagepb.GroupRecord{SuccessorNodeId: 3}, members: threeMembers(func(m []GroupMember) { m[0].Report.Leads = false }), leased: true, elect: 3,
		},
		"handing over, writer had stopped before it knew": {
			group: &storagepb.GroupRecord{SuccessorNodeId: 3}, leased: true,
			members: threeMembers(func(m []GroupMember) { m[0].Report.Leads, m[0].Report.Version = false, 8 }),
		},
		"first, one says it is the writer": {
			group: &storagepb.GroupRecord{Epoch: 0}, members: threeMembers(func(m []GroupMember) { m[0].Report.Leads, m[2].Report.Leads = false, true }), elect: 3,
		},
		"first, too early": {group: &storagepb.GroupRecord{Epoch: 0}, members: threeMembers(func(m []GroupMember) { m[0].Report.Leads = false }), known: 2 * time.Second},
		"first": {
			group: &storagepb.GroupRecord{Epoch: 0}, known: 3 * time.Second, elect: 2,
			members: threeMembers(func(m []GroupMember) { m[0].Report.Leads, m[1].Report.LogSequence, m[1].InSync = false, 51, false }),
		},
		"first, nobody can": {
			group: &storagepb.GroupRecord{Epoch: 0}, members: threeMembers(silent(0), silent(1), silent(2)), known: time.Minute, problem: "no writer yet",
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := test.group
			if g == nil {
				g = &storagepb.GroupRecord{}
			}
			if !strings.HasPrefix(name, "first") {
				g.Epoch, g.WriterNodeId = 4, 1
			}
			g.Version = 9
			plan := GroupView{Group: g, Members: test.members, Leased: test.leased, Known: test.known, Paused: test.paused}.Plan(timing.DefaultConfig())
			if plan.Elect != test.elect || plan.Failed != test.failed || test.problem == "" && plan.Problem != "" || !strings.Contains(plan.Problem, test.problem) ||
				(plan.Waits != "") != test.waits {
				t.Fatalf("planned %+v", plan)
			}
			if plan.Elect != 0 && (plan.Incarnation != metasrv.Incarnation(10+plan.Elect) || plan.Reason == "") {
				t.Errorf("planned %+v", plan)
			}
		})
	}
}

// Rule 14: after a restore, the node with the newest log writes. It must have been heard.
func TestPlanOfARestoredGroup(t *testing.T) {
	for name, test := range map[string]struct {
		third func(*GroupMember)
		elect metasrv.NodeID
	}{
		"the logs are the same":    {func(*GroupMember) {}, 1},
		"it has written later":     {func(m *GroupMember) { m.Report.LogEpoch++ }, 3},
		"it has not reported":      {func(m *GroupMember) { m.Final = false }, 0},
		"it runs on an empty disk": {func(m *GroupMember) { m.Report = GroupReport{} }, 0},
		"it keeps no leases":       {func(m *GroupMember) { m.CanWrite, m.Report = false, GroupReport{} }, 1},
	} {
		members := threeMembers(func(m []GroupMember) { m[0].Final, m[1].Final, m[2].Final = true, true, true })
		test.third(&members[2])
		view := GroupView{Group: &storagepb.GroupRecord{Epoch: 9, WriterNodeId: 1, Restored: true}, Members: members, Due: true}
		if plan := view.Plan(timing.DefaultConfig()); plan.Elect != test.elect || test.elect == 0 && !strings.Contains(plan.Problem, "nodes [3]") {
			t.Errorf("%s: planned %+v", name, plan)
		}
	}
}
