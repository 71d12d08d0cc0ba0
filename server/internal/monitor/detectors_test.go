package monitor

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/tablelimit"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const someRegion = metasrv.RegionID(1024 << 32)

// healthySnapshot returns the snapshot of the leader "a" of two members and two nodes.
func healthySnapshot(t *testing.T) *snapshot {
	t.Helper()
	view := memory.New(decision.NewApplier()).View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		t.Fatal(err)
	}
	live := metasrvpb.NodeState_NODE_STATE_LIVE
	return &snapshot{
		now: time.Date(2030, time.March, 1, 12, 0, 0, 0, time.UTC), id: "a", leads: true, view: view, scheduler: &settings,
		members: membersAt("10.0.0.1:3002", "10.0.0.2:3002"),
		memory:  health.Memory{Member: "a", Limit: 1 << 30, CanSetQuota: true},
		nodes:   []heartbeat.NodeStatus{{ID: 1, State: live}, {ID: 2, State: live}},
	}
}

// setZones sets the zone of the member "b", and makes the nodes datanodes in the given zones.
func setZones(s *snapshot, member string, datanodes ...string) {
	s.members[1].Record.Zone = member
	for i, zone := range datanodes {
		s.nodes[i].Role = metasrvpb.NodeRole_NODE_ROLE_DATANODE
		s.nodes[i].Record = &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Labels: map[string]string{"zone": zone}}}
	}
}

// fault changes a healthy snapshot, which then has problems of the given kinds.
type fault struct {
	kinds string
	add   func(s *snapshot)
}

// memberFaults are in the order of a member's report.
var memberFaults = []fault{
	{"lost_entries", func(s *snapshot) { s.status.Conflict = errors.New("entries are lost") }},
	{"copied_member", func(s *snapshot) { s.status.Twin = "10.0.0.9:3003" }},
	{"wrong_address member_not_joined", func(s *snapshot) {
		s.peers.Strangers = []raftfsm.UnexpectedPeer{{ID: "x"}, {ID: "y", WaitsFor: "a cluster to add it"}}
	}},
	{"stalled_leader", func(s *snapshot) { s.stalledVoters = []string{"b"} }},
	{"peer_tls", func(s *snapshot) { // raft and the probe fail for the same peer
		s.failedProbes = []raftfsm.TLSFailure{{Member: raftfsm.Server{ID: "b"}, Err: certs.ErrPlaintext}}
		s.peers.TLSFailures = s.failedProbes
	}},
	{"auth_missing", func(s *snapshot) { s.lacksAuth = true }},
	{"unreachable_member", func(s *snapshot) { s.cutOffNodes = []uint64{1} }},
	{"too_many_connections", func(s *snapshot) { s.exceededLimit = admit.OpenFilesLimitName }},
	{"certificate_expires ca_expires", func(s *snapshot) {
		ending := certs.Validity{From: s.now.AddDate(-1, 0, 0), Until: s.now.Add(time.Hour)}
		s.certificates = map[string]certificateValidity{"client": {ending, ending}, "peer": {ending, ending}}
	}},
	{"rebuild_still_set", func(s *snapshot) { s.rebuildsAtStart = true }},
	{"forwarding_fails", func(s *snapshot) { s.unreachableLeader = &metasrvpb.Member{Id: "b"} }},
	{"state_too_large", func(s *snapshot) { s.memory.State = s.memory.Limit }},
}

// clusterFaults are in the order of the leader's status.
var clusterFaults = []fault{
	{"from_a_later_release", func(s *snapshot) {
		s.members[1].Report = &peerpb.MemberReport{Problems: []*metasrvpb.Problem{{Kind: "from_a_later_release", Text: "new"}}}
	}},
	{"slow_disk", func(s *snapshot) { s.members[1].SlowWrites = time.Second }},
	{"loopback_address", func(s *snapshot) {
		for _, m := range s.members {
			m.Record.GrpcAddr = "127.0.0.1:3002"
		}
	}},
	{"node_taken_over", func(s *snapshot) {
		s.takeovers = []health.Takeover{{Node: 1, First: health.Contender{LastReplica: someRegion}}}
	}},
	{"shared_node_address", func(s *snapshot) { s.sharedAddr, s.nodesAtAddr = "10.0.0.4:4001", []metasrv.NodeID{1, 2} }},
	{"store_unreachable", func(s *snapshot) {
		s.verdict.FailingStores = []nodehealth.StoreFault{{Store: 7, Nodes: []metasrv.NodeID{1}}}
	}},
	{"store_unsafe", func(s *snapshot) {
		s.verdict.UnsafeStores = []nodehealth.StoreFault{{Store: 7, Nodes: []metasrv.NodeID{1}}}
	}},
	{"store_upkeep_fails", func(s *snapshot) {
		s.verdict.FailingUpkeep = []nodehealth.StoreFault{{Store: 7, Nodes: []metasrv.NodeID{1}}}
	}},
	{"failing_requests", func(s *snapshot) { s.failingRegions = map[metasrv.RegionID]nodehealth.FailingRegion{someRegion: {}} }},
	{"damaged_last_copy", func(s *snapshot) { s.damagedLastCopies = []heartbeat.DamagedReplica{{Node: 1}} }},
	{"damaged_engine", func(s *snapshot) { s.stranded = []heartbeat.DamagedReplica{{Node: 1}} }},
	{"damaged_replicas", func(s *snapshot) { s.damaged = []heartbeat.DamagedReplica{{Node: 1}} }},
	{"replicas_differ", func(s *snapshot) { s.differences = []observed.Difference{{Nodes: []metasrv.NodeID{1, 2}}} }},
	{"blocked_regions", func(s *snapshot) { s.blockedRegions = []nodehealth.BlockedRegion{{SharedStore: 7}} }},
	{"schema_not_applied", func(s *snapshot) { s.nodes[1].SchemaFailure.Region = someRegion }},
	{"last_copy_kept", func(s *snapshot) { s.keptCopies = map[metasrv.NodeID]heartbeat.LastCopy{2: {Region: someRegion}} }},
	{"node_disk_full", func(s *snapshot) { s.nodes[0].Stat = &metasrvpb.NodeStat{DiskFull: true} }},
	{"foreign_datanodes", func(s *snapshot) { s.foreignNodes = []*peerpb.ForeignNode{{ClusterId: 5, NodeId: 1}} }},
	{"node_protocol_error", func(s *snapshot) { s.nodes[1].ProtocolError = "a report lacks its role" }},
	{"wrong_node_address", func(s *snapshot) { s.wrongAddresses = []heartbeat.WrongAddress{{Node: 1}} }},
	{"overloaded_leader", func(s *snapshot) { s.pace.Behind = true }},
	{"overbooked_node", func(s *snapshot) { s.violations = &placementViolations{overbooked: []metasrv.NodeID{1}} }},
	{"failover_paused", func(s *snapshot) { s.halt = control.Halt{Kind: control.HaltStorm} }},
	{"lease_wait", func(s *snapshot) { s.leaseWaits = []observed.NodeLeaseWait{{Regions: 1}} }},
	{"unhealthy_group", func(s *snapshot) { s.groupProblems = []health.Problem{health.GroupUnhealthy("g", "", "", "")} }},
	{"quota_exceeded", func(s *snapshot) { s.memory.State, s.memory.Quota = 1000, 1000 }},

	{"backup_overdue", func(s *snapshot) { s.isBackupOverdue = true }},
	{"rehearsal", func(s *snapshot) { s.status.Rehearsal = true }},
	{"renamed_tables", func(s *snapshot) { s.renamedTables = []string{"c.s.t"} }},
	{"store_not_listed", func(s *snapshot) { s.unlistedStores = []string{"a datanode"} }},
	{"limit_not_enforced", func(s *snapshot) { s.limits = []tablelimit.Status{{}, {UnlimitedNodes: []uint64{1}}} }},
	{"purge_blocked", func(s *snapshot) { s.blockedPurges = 1 }},
	{"regions_in_one_zone regions_on_one_host few_replicas drop_blocked", func(s *snapshot) {
		s.risks = &observed.Risks{OneZone: 1, Undropped: 1, Short: &observed.ShortTables{Count: 1, Names: make([]metasrv.TableName, 1), Replicas: 2}}
		s.risks.OneHost.Count = 1
	}},
	{"node_tls", func(s *snapshot) {
		s.tlsRejection = "from 10.0.0.7"
		s.nodes[1].State = metasrvpb.NodeState_NODE_STATE_SUSPECT
	}},
	{"rollback_folders", func(s *snapshot) { s.nodes[1].Stat = &metasrvpb.NodeStat{Rollbacks: 1} }},
	{"crashing_request", func(s *snapshot) { s.crashingRequests = []nodehealth.CrashingRequest{{Region: someRegion}} }},
	{"failed_node_link", func(s *snapshot) { s.verdict.FailedLinks = []nodehealth.Link{{To: 2}} }},
	{"blocking_query", func(s *snapshot) {
		s.verdict.Findings = append(s.verdict.Findings, nodehealth.Finding{Node: 1, Region: someRegion, Replica: 1, Cause: nodehealth.AbandonedQuery})
	}},
	{"failed_zone_link", func(s *snapshot) { s.verdict.FailedZoneLinks = []nodehealth.ZoneLink{{Zones: [2]string{"a", "b"}}} }},
	{"misspelt_zone", func(s *snapshot) { setZones(s, "C ", "c", "b") }},
	{"blocked_replicas", func(s *snapshot) { s.blockedReplicas = []nodehealth.Blocked{{NeededBuild: "v1"}} }},
	{"failed_copies", func(s *snapshot) { s.failedCopies = []nodehealth.FailedCopy{{Error: "no space"}} }},
	{"full_log replaced_engine", func(s *snapshot) {
		s.copies = map[metasrv.NodeID]*nodehealth.Copies{1: {ReplacedEngine: "damaged"}, 2: {FullLog: "full"}}
	}},
	{"unsupported_data_version", func(s *snapshot) { s.nodes[0].LacksDataVersion = true }},
	{"other_incarnation", func(s *snapshot) {
		s.refusedSenders = map[metasrv.NodeID][]*metasrvpb.IncarnationStamp{1: {{Incarnation: 9}}}
	}},
	{"duplicate_node refused_node", func(s *snapshot) { s.refusals = []heartbeat.Refusal{{Node: 3}, {Node: 2, IsDuplicate: true}} }},
	{"flapping_link", func(s *snapshot) { s.verdict.FlappingLinks = []nodehealth.Link{{To: 2}} }},
	{"implausible_stats", func(s *snapshot) { s.nodes[1].Implausible = "too many writes" }},
	{"lease_too_short", func(s *snapshot) { s.pace.LeaderChangeTime = time.Minute }},
	{"overloaded_node", func(s *snapshot) { s.overloads = []health.Problem{health.NodeOverloaded(health.Overload{Node: 1}, 0)} }},
	{"flapping_node", func(s *snapshot) { s.flappingNodes = []metasrv.NodeID{1} }},
	{"stalled_procedure", func(s *snapshot) {
		s.progress = &ProcedureProgress{LongestStall: moves.StalledProcedure{For: time.Hour}}
	}},
	{"scheduler_paused", func(s *snapshot) { s.scheduler.Pause = &metasrvpb.SchedulerPause{SinceMs: s.now.UnixMilli()} }},
	{"policy_set_back", func(s *snapshot) { s.scheduler.Policies[0].SetBack = true }},
	{"faulty_member_link", func(s *snapshot) { addLinks(s.members, "ab=LOSSY") }},
	{"unexpected_member_count", func(s *snapshot) { s.expectedMembers = 5 }},
	{"reserved_stop reserved_stop", func(s *snapshot) {
		s.reservedStops = []*metasrvpb.StopReservation{{NodeId: 1, Holder: "x"}, {MemberId: "b", Holder: "x"}, {NodeId: 2, Holder: "x"}}
	}},
	{"flags_differ", func(s *snapshot) {
		s.sharedFlags = map[string]string{"down-after": "10s"}
		s.members[1].Report = &peerpb.MemberReport{Problems: s.members[1].Report.GetProblems(), SharedFlags: map[string]string{"down-after": "1m0s"}}
	}},
	{"settings_differ", func(s *snapshot) { s.security = health.MemberSettings{"a": {Tls: true}, "b": {}} }},
	{"token_expires", func(s *snapshot) { s.expiries = []*peerpb.Expiry{{Kind: health.CredentialToken, Name: "dn1"}} }},
	{"unknown", func(s *snapshot) {
		s.members[1].Notices = []string{"from an earlier release", "from an earlier release"}
	}},
	{"blocked_drain", func(s *snapshot) { s.drainObstacles = map[metasrv.NodeID]string{1: "", 2: "no space"} }},
}

func TestDetectorsOfAMember(t *testing.T) {
	testFaults(t, memberFaults, func(s *snapshot) []health.Problem { return detect(s, memberDetectors) })
}

func TestDetectorsOfTheLeader(t *testing.T) {
	testFaults(t, clusterFaults, func(s *snapshot) []health.Problem { return leaderProblems(s, nil) })
}

// testFaults checks each fault alone, and the order of all faults together.
func testFaults(t *testing.T, faults []fault, find detector) {
	check := func(t *testing.T, faults ...fault) {
		t.Helper()
		s := healthySnapshot(t)
		var want, got []string
		for _, f := range faults {
			f.add(s)
			want = append(want, strings.Fields(f.kinds)...)
		}
		found := find(s)
		for _, p := range found {
			got = append(got, p.Kind())
		}
		if !slices.Equal(got, want) {
			t.Errorf("the faults must be found in the order of the lists in detectors.go (-want +got):\n%s", cmp.Diff(want, got))
		}
		if again := find(s); !slices.Equal(health.Texts(again), health.Texts(found)) {
			t.Errorf("a detector has changed the snapshot, which now has\n%v", again)
		}
	}
	t.Run("none", func(t *testing.T) { check(t) })
	t.Run("all", func(t *testing.T) { check(t, faults...) })
	for _, f := range faults {
		t.Run(f.kinds, func(t *testing.T) { check(t, f) })
	}
}

func TestHarmlessSnapshots(t *testing.T) {
	for name, change := range map[string]func(s *snapshot){
		"a refused certificate while all nodes are live": func(s *snapshot) { s.tlsRejection = "from 10.0.0.7" },
		"a member in a zone without datanodes":           func(s *snapshot) { setZones(s, "c", "a", "b") },
		"a member in one of two similar zones":           func(s *snapshot) { setZones(s, "C", "c", "C") },
		"a member and datanodes without zones":           func(s *snapshot) { setZones(s, "", " ", "b") },
		"a member of another release, which reports other flags": func(s *snapshot) {
			s.sharedFlags = map[string]string{"down-after": "10s"}
			s.members[1].Report = &peerpb.MemberReport{SharedFlags: map[string]string{"future": "on"}}
		},
		"a short stall": func(s *snapshot) {
			s.progress = &ProcedureProgress{LongestStall: moves.StalledProcedure{For: time.Minute}}
		},
		"the full disk of a node that is down": func(s *snapshot) {
			s.nodes[0].Stat = &metasrvpb.NodeStat{DiskFull: true}
			s.nodes[0].State = metasrvpb.NodeState_NODE_STATE_DOWN
		},
		"a refused sender of this incarnation": func(s *snapshot) {
			s.status.Incarnation = 9
			s.refusedSenders = map[metasrv.NodeID][]*metasrvpb.IncarnationStamp{1: {{Incarnation: 9}}}
		},
		"unreadable settings of the scheduler": func(s *snapshot) {
			s.scheduler = nil
			s.risks = &observed.Risks{OneZone: 1}
			s.violations = &placementViolations{overbooked: []metasrv.NodeID{1}}
		},
	} {
		s := healthySnapshot(t)
		change(s)
		if found := leaderProblems(s, nil); len(found) > 0 {
			t.Errorf("%s: %v", name, found)
		}
	}
}
