package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/glance"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// exampleProblems has problems of each kind, by the function that makes them. docs/problems.md
// shows the first example of each kind.
func exampleProblems() map[string][]health.Problem {
	former, current := metasrv.TableName{Catalog: "c", Schema: "s", Table: "t"}, metasrv.TableName{Catalog: "c", Schema: "s", Table: "u"}
	const silent = "10.0.0.3:3002 does not respond: connection refused"
	founders := health.JoinWait{Reason: "all initial members of the new cluster: m3 at 10.0.0.3:3003 does not respond", MemberSilent: true}
	add := health.JoinWait{Reason: "a cluster to add it as member m4", Command: "metactl member add m4 --raft-addr 10.0.0.4:3003"}
	end := time.Date(2030, time.March, 1, 12, 0, 0, 0, time.UTC)
	all := map[string][]health.Problem{
		"DatanodesOfOtherCluster": {
			health.DatanodesOfOtherCluster(1, []health.ForeignNode{{Cluster: 2, ID: 1, Addr: "d1:4001"}, {Cluster: 3, ID: 1}}, true),
			health.DatanodesOfOtherCluster(1, slices.Repeat([]health.ForeignNode{{Cluster: 2, ID: 1, Addr: "d1:4001"}}, 1000), false),
		},
		"VotersUnexpected": {health.VotersUnexpected(4, 3), health.VotersUnexpected(3, 5)},
		"StopsReserved": {
			health.StopsReserved([]*metasrvpb.StopReservation{{NodeId: 3, Holder: "upgrade-42", RemainingMs: 540_000}, {NodeId: 4, Holder: "upgrade-42"}}),
			health.StopsReserved([]*metasrvpb.StopReservation{{MemberId: "m2", Holder: "upgrade-42", RemainingMs: 540_000}}),
		},
		"ReplicasDamaged": {
			health.ReplicasDamaged([]health.Damage{{Node: 1, Region: 1024 << 32, Cause: "wrong checksum"}}, true),
			health.ReplicasDamaged(slices.Repeat([]health.Damage{{Node: 1, Region: 1024 << 32, Cause: "wrong checksum"}}, 1000), false),
		},
		"LastCopiesDamaged": {health.LastCopiesDamaged([]health.Damage{{Node: 1, Region: 1024 << 32, Cause: "wrong checksum"}})},
		"LogIsFull":         {health.LogIsFull(1, "its limit is 64 MiB", 2)},
		"EngineWasReplaced": {health.EngineWasReplaced(1, "wrong checksum", 0)},
		"CopiesFail":        failedCopies(),
		"ReplicasStranded":  {health.ReplicasStranded([]health.Damage{{Node: 1, Region: 1024 << 32, Cause: "wrong checksum"}})},
		"ReplicasDiffer": {
			health.ReplicasDiffer([]health.Difference{{Region: 1024 << 32, Nodes: []metasrv.NodeID{1}, HasMajority: true}}, true),
			health.ReplicasDiffer([]health.Difference{{Region: 1024 << 32, Nodes: []metasrv.NodeID{1, 2}}}, false),
		},
		"CannotServe": servingFaults(),
		"LinksFail":   {health.LinksFail([]nodehealth.Link{{From: nodehealth.Caller{Node: 1}, To: 2}})},
		"QueryBlocksWrites": {
			health.QueryBlocksWrites(1, behindQuery(nodehealth.SlowQuery), true, false),
			health.QueryBlocksWrites(1, behindQuery(nodehealth.SlowQuery), true, true),
			health.QueryBlocksWrites(2, behindQuery(nodehealth.AbandonedQuery), true, false),
			health.QueryBlocksWrites(1, behindQuery(nodehealth.AbandonedQuery), true, true),
			health.QueryBlocksWrites(1, behindQuery(nodehealth.AbandonedQuery), false, false),
		},
		"ZoneLinkFails": {
			health.ZoneLinkFails(nodehealth.ZoneLink{Zones: [2]string{"a", "b"}}, 0, false),
			health.ZoneLinkFails(nodehealth.ZoneLink{Zones: [2]string{"a", "b"}}, 2, true),
		},
		"LinksFlap":             {health.LinksFlap([]nodehealth.Link{{From: nodehealth.Caller{Node: 1}, To: 2}})},
		"OnProbation":           {onProbation(1), onProbation(1, 3), onProbation(3, 4)},
		"RequestsFail":          {health.RequestsFail(2, nodehealth.FailingRegion{Frontend: "f1", Region: 1 << 42, Node: 1, Error: "no response"})},
		"RequestCrashesNodes":   {health.RequestCrashesNodes([]nodehealth.CrashingRequest{{Frontend: "f1", Region: 1 << 42, Nodes: []metasrv.NodeID{1, 2}}})},
		"MemberUnresponsive":    {health.MemberUnresponsive("m3", time.Minute)},
		"MemberUnreachable":     {health.MemberUnreachable("m3", silent, true), health.MemberUnreachable("m3", silent, false)},
		"EndpointUnknown":       {health.EndpointUnknown("10.0.0.3:3002", silent, []string{"10.0.0.1:3002", "10.0.0.2:3002"})},
		"MemberAddressUnknown":  {health.MemberAddressUnknown("m3", true), health.MemberAddressUnknown("m3", false)},
		"MemberNotReady":        {health.MemberNotReady("m3", "its state is old", true), health.MemberNotReady("m4", "its state is old", false)},
		"MemberNotJoined":       {health.MemberNotJoined("m4", add), health.MemberNotJoined("m4", founders)},
		"NonVoterNotPromoted":   {health.NonVoterNotPromoted("m4")},
		"MemberWithoutLeader":   {health.MemberWithoutLeader("m3", "10.0.0.3:3002", "10.0.0.3:3003", "m1")},
		"NoLeader":              {health.NoLeader()},
		"ElectionPending":       {health.ElectionPending()},
		"LeaderUnreachable":     {health.LeaderUnreachable("the metasrv leader m1 does not respond")},
		"MemberListUnavailable": {health.MemberListUnavailable()},
		"StatsUnavailable":      {health.StatsUnavailable(errors.New("deadline exceeded"))},
		"StatesDiverged":        {health.StatesDiverged("m1, m2 and m3 have different states at index 7")},
		"OtherIncarnationCalls": {
			health.OtherIncarnationCalls([]metasrv.NodeID{1}, nil), health.OtherIncarnationCalls([]metasrv.NodeID{1, 2}, strings.Fields("a b c d")),
		},
		"Rehearsal":             {health.Rehearsal()},
		"RebuildStillSet":       {health.RebuildStillSet("m1")},
		"BackupOverdue":         {health.BackupOverdue("s3://backups/a", end), health.BackupOverdue("/backups", time.Time{})},
		"SwitchRetried":         {health.SwitchRetried(5, "split region 1024/0", "node 2 is slow")},
		"RegionCannotMove":      {health.RegionCannotMove(5, "region 1024/0 can't be loaded by node 2: the log has a gap")},
		"ProcedureStalled":      {health.ProcedureStalled(5, time.Hour)},
		"CertificateExpires":    {health.CertificateExpires("m1", []string{"client", "peer"}, end)},
		"CAExpires":             {health.CAExpires([]string{"peer"}, end)},
		"Quarantined":           {health.Quarantined(77)},
		"TablesOrphaned":        {health.TablesOrphaned(77, 2)},
		"TablesRenamed":         {health.TablesRenamed([]string{"greptime.public.t_1024"})},
		"GroupUnhealthy":        {health.GroupUnhealthy("g1", "group g1: its writer, node 1, sends no heartbeats", "", "")},
		"FailoverPaused":        {health.FailoverPaused("maintenance mode is on", "end it with", "metactl maintenance off")},
		"ClaimedByOtherCluster": {health.ClaimedByOtherCluster("m2", "member m2 works in cluster 5, but cluster 77 also lists it as a member")},
		"EndpointUnreachable":   {health.EndpointUnreachable("10.0.0.3:3002", silent)},
		"ClusterIDMismatch":     {health.ClusterIDMismatch("10.0.0.1:3002", 77, "10.0.0.2:3002", 5)},
		"ClusterIncarnationMismatch": {
			health.ClusterIncarnationMismatch(77, health.EndpointIncarnation{Endpoint: "10.0.0.1:3002"},
				health.EndpointIncarnation{Endpoint: "10.0.0.2:3002", ID: 9, Generation: 1}),
			health.ClusterIncarnationMismatch(77, health.EndpointIncarnation{Endpoint: "10.0.0.1:3002", ID: 8},
				health.EndpointIncarnation{Endpoint: "10.0.0.2:3002", ID: 9}),
		},
		"LeaderLacksCommittedEntries": {health.LeaderLacksCommittedEntries("m1",
			errors.New("member m1 has committed entries that the other members have lost"))},
		"DuplicateMember":        {health.DuplicateMember("m1", "at 10.0.0.1:3002 and at 10.0.0.2:3002")},
		"UnreachableFromNodes":   {health.UnreachableFromNodes("m1", "10.0.0.1:3002", []uint64{4, 5})},
		"ClientPortHangs":        {health.ClientPortHangs("m3", silent, true), health.ClientPortHangs("m3", silent, false)},
		"WrongMemberAtAddress":   {health.WrongMemberAtAddress("m1", "10.0.0.1:3002", "m2", 5)},
		"OpenFileLimitReached":   {health.OpenFileLimitReached("m1", 784, 1024)},
		"ConnectionLimitReached": {health.ConnectionLimitReached("m1", 100)},
		"ForwardingFails":        {health.ForwardingFails("m1", "m2", "10.0.0.2:3002", "connection refused")},
		"LeaderStalled":          {health.LeaderStalled("m1", []string{"m2", "m3"})},
		"MemberLinkFaulty": {
			health.MemberLinkFaulty("m1", []string{"m2"}, peerpb.LinkState_LINK_STATE_DOWN),
			health.MemberLinkFaulty("m1", []string{"m2", "m3"}, peerpb.LinkState_LINK_STATE_LOSSY),
			health.MemberLinkFaulty("m1", []string{"m2"}, peerpb.LinkState_LINK_STATE_STALLED),
		},
		"DiskSlow":               {health.DiskSlow("m1", time.Second)},
		"MembersOnLoopback":      {health.MembersOnLoopback([]string{"m1", "m2"}, "127.0.0.1:3002")},
		"MembersMissing":         {health.MembersMissing(2, []string{"m2", "m3"}, true, false), health.MembersMissing(1, []string{"m2"}, false, true)},
		"PurgesBlocked":          {health.PurgesBlocked(2, errors.New("table 1024: access denied"))},
		"StoreNotListed":         {health.StoreNotListed("any datanode that reaches shared store 7")},
		"PromotionPending":       {health.PromotionPending("m4")},
		"NodeBreaksProtocol":     {health.NodeBreaksProtocol(1, "its report of region 1024/0 lacks role", 2)},
		"NewerThanRestore":       {health.NewerThanRestore(1, 1024<<32)},
		"LastCopyKept":           {health.LastCopyKept(1, 1024<<32, 1024<<32+1).OnMoreNodes(1)},
		"NodeDiskFull":           {health.NodeDiskFull(1)},
		"FrontendsDown":          {health.FrontendsDown([]string{"101"})},
		"TableDropsAwaitDisk":    {health.TableDropsAwaitDisk(2, 1)},
		"ClockOffset":            {health.ClockOffset(1, -time.Hour)},
		"RollbackFoldersExist":   {health.RollbackFoldersExist([]string{"1", "2"}, 3)},
		"ExpiryFails":            {health.ExpiryFails(1, "disk I/O error")},
		"RuleLeftBehind":         {health.RuleLeftBehind("eu", "--require zone=eu", former, current)},
		"ExclusionLeftBehind":    {health.ExclusionLeftBehind(former, current)},
		"SchemaNotApplied":       {health.SchemaNotApplied(1, 1024<<32, "too many columns", 2)},
		"NodesShareAddress":      {health.NodesShareAddress([]metasrv.NodeID{1, 2}, "10.0.0.4:4001")},
		"UnreachableFromClients": {health.UnreachableFromClients("m1", "10.0.0.1:3002")},
		"ImplausibleNodeStats": {
			health.ImplausibleNodeStats(1, "4294967290 WCUs in 1s", 2),
		},
		"WrongNodeAtAddress": {
			health.WrongNodeAtAddress(1, "10.0.0.4:4001", true, 101, "node 7 has this address", 0),
			health.WrongNodeAtAddress(1, "10.0.0.4:4001", false, 101, "node 7 has this address", 2),
		},
		"HeartbeatsSlowedDown": {health.HeartbeatsSlowedDown(2*time.Second, 10*time.Second)},
		"LeaderBehind": {health.LeaderBehind(time.Second, time.Second, 3*time.Second, true),
			health.LeaderBehind(time.Second, time.Second, 3*time.Second, false)},
		"SchedulerPaused":              {health.SchedulerPaused(time.Time{}, ""), health.SchedulerPaused(time.Unix(1, 0), "load test")},
		"PolicyDowngraded":             {health.PolicyDowngraded("capacity", "the platform responded 410 Gone", end.UnixMilli())},
		"LeaseTooShortForLeaderChange": {health.LeaseTooShortForLeaderChange(2*time.Second, 3*time.Second, 10*time.Second, 2*time.Second)},
		"NodesFlapping":                {health.NodesFlapping(3, 0), health.NodesFlapping(3, 2).WithoutTarget(0), health.NodesFlapping(3, 2).WithoutTarget(4)},
		"RetainedTablesRestored":       {health.RetainedTablesRestored(2, 1024)},
		"TableDropsBlocked":            {health.TableDropsBlocked(2, 7)},
		"DrainBlocked":                 {health.DrainBlocked(1, "no room")},
		"ZoneMisspelt":                 {health.ZoneMisspelt("m3", "C", "c")},
		"ZoneLossStopsFailover":        {health.ZoneLossStopsFailover("a", 2, 3, 50)},
		"MinInSyncNotApplied":          {health.MinInSyncNotApplied(3, 2, current, "datanode 1 lacks the ability")},
		"NoSpareReplica":               {health.NoSpareReplica(3, 2, current)},
		"BootstrapPending":             {health.BootstrapPending("m1", founders), health.BootstrapPending("m4", add)},
		"MemberStarting":               {health.MemberStarting()},
		"LeaderNotReady":               {health.LeaderNotReady("m1")},
		"DiskFull":                     {health.DiskFull("the disk of member m2 is full", []string{"m2"})},
		"FailoverAwaitsLeaseExpiry":    {health.FailoverAwaitsLeaseExpiry(3, "regions that node 3 leads wait until 14:05:10 UTC for its last lease")},
	}
	for c := range health.PlacementFixTableExcluded + 1 {
		all["RuleViolated"] = append(all["RuleViolated"], health.RuleViolated("eu", 2, 1024<<32, "", nil, c),
			health.RuleViolated("eu", 2, 1024<<32, "no live datanode has zone=eu", nil, c))
		all["NodesOverbooked"] = append(all["NodesOverbooked"], health.NodesOverbooked(1, 2, c, false), health.NodesOverbooked(1, 0, c, true))
		all["RegionsOnOneHost"] = append(all["RegionsOnOneHost"], health.RegionsOnOneHost(2, 1024<<32, "h17", 1, 3, c))
		all["RegionsInOneZone"] = append(all["RegionsInOneZone"], health.RegionsInOneZone(2, 1024<<32, "eu", 1, 3, c))
	}
	all["AuthMissing"], all["TLSPreventsElection"] = []health.Problem{health.AuthMissing("m2")}, []health.Problem{health.TLSPreventsElection()}
	all["LimitNotEnforced"] = []health.Problem{health.LimitNotEnforced(3, metasrv.TableName{Catalog: "greptime", Schema: "public", Table: "cpu"}, 1)}
	blocked := nodehealth.Blocked{Node: 1, Region: 1 << 42, NeededBuild: "v1"}
	all["ReplicasBlocked"] = []health.Problem{health.ReplicasBlocked([]nodehealth.Blocked{blocked})}
	all["RegionsBlocked"] = []health.Problem{health.RegionsBlocked([]nodehealth.BlockedRegion{{Blocked: blocked, SharedStore: 7}})}
	store := nodehealth.StoreFault{Store: 7, Nodes: []metasrv.NodeID{1, 2}, Total: 3, Evidence: "access denied"}
	all["StoreFails"] = []health.Problem{health.StoreFails(store, "s3://data/p")}
	all["StoreUpkeepFails"] = []health.Problem{health.StoreUpkeepFails(store, "")}
	store.Evidence = "a second creation of an object has succeeded"
	all["StoreUnsafe"] = []health.Problem{health.StoreUnsafe(store, "s3://data/p")}
	all["NodeLacksAbilities"] = []health.Problem{health.NodeLacksAbilities(3, metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_TTL), 2, 1)}
	all["NodeLacksDataVersion"] = []health.Problem{health.NodeLacksDataVersion(3, &metasrvpb.DataVersionRange{Lowest: 1, Highest: 1}, 2, "v2/0a1b", 1)}
	all["TableBackupsStopped"] = []health.Problem{
		health.TableBackupsStopped(2, health.TableBackups{
			Table: current, Last: end, Location: "s3://backups/a", Interval: time.Hour, Error: "the bucket is full",
		}),
	}
	all["StoreLacksDataVersion"] = []health.Problem{health.StoreLacksDataVersion(7, 3, 2)}
	all["NodeTLSFailures"] = []health.Problem{health.NodeTLSFailures("m1", "from 10.0.0.7")}
	all["RestoredTokensUnconfirmed"] = []health.Problem{health.RestoredTokensUnconfirmed([]string{"ann (admin)"})}
	all["SettingsDiffer"] = []health.Problem{health.SettingsDiffer(health.MemberSettings{"m1": {Auth: true}, "m2": {}})}
	all["FlagsDiffer"] = []health.Problem{health.FlagsDiffer(health.MemberFlags{
		"m1": {"election-timeout": "300ms"}, "m2": {"election-timeout": "300ms"}, "m3": {"election-timeout": "30s"},
	})}
	all["TablesShortOfReplicas"] = []health.Problem{health.TablesShortOfReplicas(2, []metasrv.TableName{former, current}, 2)}
	all["NodesRefused"] = []health.Problem{health.NodesRefused([]health.RefusedNode{{ID: 7, Addr: "10.0.0.5:4001", Reason: "node 7 was removed"}})}
	all["NodesDuplicated"] = []health.Problem{health.NodesDuplicated([]health.RefusedNode{
		{ID: 7, Addr: "10.0.0.5", Reason: "datanode 7 at 10.0.0.4:4001 has the same name or credential, and is not down"},
	})}
	for _, t := range []health.Takeover{
		{First: health.Contender{Runs: true, LastReplica: 1024 << 32}, Second: health.Contender{Runs: true}},
		{First: health.Contender{LastReplica: 1024 << 32}, Second: health.Contender{Runs: true}},
		{First: health.Contender{LastReplica: 1024 << 32}},
		{First: health.Contender{LastReplica: 1024 << 32}, Second: health.Contender{LastReplica: 1025 << 32}},
		{First: health.Contender{Runs: true}, Second: health.Contender{Runs: true}},
	} {
		t.Node = 7
		t.First.Addr = "10.0.0.4:4001"
		t.Second.Addr = "10.0.0.5:4001"
		all["NodeTakenOver"] = append(all["NodeTakenOver"], health.NodeTakenOver(t))
	}
	all["PeerIdentityUnchecked"] = []health.Problem{health.PeerIdentityUnchecked([]string{"m1"})}
	tlsErrors := []string{"the certificate is valid for m2.example, not 10.0.0.2", "needs TLS", "expired", "unknown authority", "may not be allowed"}
	for fault, cause := range tlsErrors {
		all["PeerTLSFails"] = append(all["PeerTLSFails"], health.PeerTLSFails("m1", "m2", health.TLSFault(fault), errors.New(cause)))
	}
	for _, kind := range health.CredentialKinds() {
		all["CredentialExpires"] = append(all["CredentialExpires"],
			health.CredentialExpires(health.CredentialExpiry{Kind: kind, Name: "dn7", At: end, TTL: 720 * time.Hour, Role: "datanode", Node: 7}, time.Time{}))
	}
	for cause := range health.OverloadSplitRefused + 1 {
		for _, o := range []health.Overload{{}, {Split: true}, {Transfer: true, Decision: 3}} {
			o.Node, o.To, o.Region, o.Cause, o.Policy, o.Table = 7, 8, 1024<<32, cause, "split", "c.s.t"
			o.Utilisation = 0.95
			all["NodeOverloaded"] = append(all["NodeOverloaded"], health.NodeOverloaded(o, 2))
		}
	}
	for refusal := range health.NotAMember + 1 {
		for _, id := range []string{"m2", ""} {
			all["CallerRefused"] = append(all["CallerRefused"], health.CallerRefused(id, "10.0.0.2:3002", "10.0.0.2:3002 refuses", refusal))
		}
	}
	for _, step := range slices.Sorted(maps.Keys(metasrvpb.RegionStep_name)) {
		if step == 0 {
			continue
		}
		r := &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep(step), Regions: 2, RegionId: 1024 << 32, NodeId: 7, StorageUuid: "4f2a"}
		all["RegionsReadOnly"] = append(all["RegionsReadOnly"], health.RegionsReadOnly(2, r, false), health.RegionsReadOnly(2, r, true))
		all["RegionsLost"] = append(all["RegionsLost"], health.RegionsLost(2, r))
		all["RegionsUnwritable"] = append(all["RegionsUnwritable"], health.RegionsUnwritable(2, r))
		all["RegionsUnderReplicated"] = append(all["RegionsUnderReplicated"], health.RegionsUnderReplicated(2, r, false),
			health.RegionsUnderReplicated(2, r, true))
	}
	maps.Copy(all, examplesOfChecks())
	return all
}

// examplesOfChecks has the problems of the functions that decide themselves which problems exist.
func examplesOfChecks() map[string][]health.Problem {
	const gib = 1 << 30
	silent := time.Unix(1, 0)
	up := health.Datanode{ID: 1, Addr: "10.0.0.4:4001", Zone: "a", HasData: true}
	down := func(id metasrv.NodeID, zone string, hasData bool) health.Datanode {
		return health.Datanode{ID: id, Addr: "10.0.0.5:4001", Zone: zone, SilentSince: silent, HasData: hasData}
	}
	voters := []health.Member{{ID: "m1", Voter: true}, {ID: "m2", Voter: true}, {ID: "m3", Voter: true}}
	leaderless := health.Cluster{
		Members:       []health.Member{{ID: "m1", Voter: true, Zone: "a"}, {ID: "m2", Voter: true, Zone: "a"}, {ID: "m3", Voter: true}},
		ProbeProblems: []health.Problem{health.NoLeader()},
	}
	refusing := health.Cluster{Leader: &metasrvpb.StatusResponse{
		Member: &metasrvpb.Member{Id: "m1"}, LeaderReady: true, Split: "m1, m2 and m3 have different states at index 7",
		DiskFull: "the disk of member m1 is full", FullDiskMemberIds: []string{"m1"},
	}}
	return map[string][]health.Problem{
		"DatanodeCauses": slices.Concat(
			health.DatanodeCauses([]health.Datanode{up, down(2, "a", true), down(3, "a", false)}),
			health.DatanodeCauses([]health.Datanode{up, down(2, "b", true), down(3, "b", true), down(4, "c", false), down(5, "c", false)}),
			health.DatanodeCauses([]health.Datanode{down(2, "a", true), down(3, "a", true)}),
			health.DatanodeCauses([]health.Datanode{up, {ID: 2, Addr: "10.0.0.5:4001", Zone: "b", SilentSince: silent, HasData: true, HasStopped: true}}),
		),
		"WithoutParts": health.WithoutParts(slices.Concat(health.Evaluate(silentZoneCluster()).Details, health.Evaluate(leaderless).Details)),
		"MemberCauses": health.MemberCauses("m1", voters, map[string]time.Time{"m2": silent, "m3": silent}),
		"MemberProblems": slices.Concat(
			health.Memory{Member: "m1", State: 3 * gib, Limit: 8 * gib, CanSetQuota: true}.MemberProblems(),
			health.Memory{Member: "m1", State: 4 * gib, Limit: 8 * gib, CanSetQuota: true}.MemberProblems(),
			health.Memory{Member: "m1", State: 4 * gib, Limit: 8 * gib}.MemberProblems(),
			health.Memory{Member: "m1", State: gib, Quota: 6 * gib, Limit: 8 * gib, Live: 7 * gib, CanSetQuota: true}.MemberProblems(),
		),
		"QuotaProblems": slices.Concat(
			health.Memory{State: 9 * gib, Quota: 10 * gib}.QuotaProblems(),
			health.Memory{State: 10 * gib, Quota: 10 * gib}.QuotaProblems(),
		),
		"Problems":        refusing.Problems(),
		"ReportedNotices": health.ReportedNotices(nil, []string{"the certificate of member m2 for its peer port ends at 2030-03-01 12:00:00 UTC"}),
	}
}

// silentZoneCluster returns a cluster that has lost one of three zones.
func silentZoneCluster() health.Cluster {
	ready := &metasrvpb.StatusResponse{LeaderReady: true}
	return health.Cluster{
		Leader:        ready,
		Members:       []health.Member{{ID: "m1", Voter: true, Status: ready}, {ID: "m2", Voter: true, Status: ready}, {ID: "m3", Voter: true}},
		ProbeProblems: []health.Problem{health.MemberUnresponsive("m3", time.Minute)},
		Stats: &metasrvpb.StatsResponse{
			SilentZones:  []*metasrvpb.SilentZone{{Name: "c", DatanodeIds: []uint64{3, 6}, FrontendIds: []uint64{103}, MemberIds: []string{"m3"}}},
			ShortRegions: 6, DatanodeFailures: new(uint32(1)),
			ShortRemedy: &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_START_NODE, Regions: 3, NodeId: 3, InSilentZones: new(true)},
			Repair:      &metasrvpb.RepairProgress{Replicas: 6, BeginsInMs: 540_000, DurationMs: 120_000},
		},
	}
}

func behindQuery(cause nodehealth.Cause) nodehealth.Finding {
	return nodehealth.Finding{Node: 1, Region: 1 << 42, Replica: 1, Cause: cause, Evidence: `a query for key "acme" that has run for 9s`}
}

// servingFaults returns a problem for each cause, and for each kind of advice.
func servingFaults() (problems []health.Problem) {
	evidence := map[nodehealth.Cause]string{
		nodehealth.StorageFails:     "input/output error",
		nodehealth.StorageHangs:     "a test write has waited for 5s",
		nodehealth.StoreUnreachable: "access denied",
		nodehealth.CrashLoop:        "it has restarted 3 times in a minute",
		nodehealth.Unreachable:      "node 2 and node 3 get no response at 10.0.0.4:4001",
		nodehealth.CutOff:           "it gets no response from node 2 and node 3",
		nodehealth.StorageSlow:      "a test write takes 1s",
	}
	node := nodehealth.Party{Node: 1}
	for _, cause := range slices.Sorted(maps.Keys(evidence)) {
		problems = append(problems, health.CannotServe(nodehealth.Finding{Party: node, Cause: cause, Evidence: evidence[cause], Suspect: true}, nil, false))
	}
	replica := nodehealth.Party{Node: 1, Region: 1 << 42, Replica: 2}
	return append(problems,
		health.CannotServe(nodehealth.Finding{Party: node, Cause: nodehealth.StorageHangs}, nil, false),
		health.CannotServe(nodehealth.Finding{Party: node, Cause: nodehealth.StoreUnreachable, Evidence: "access denied"}, nil, false),
		health.CannotServe(nodehealth.Finding{Party: replica, Cause: nodehealth.StorageFails, Suspect: true}, nil, false))
}

// failedCopies returns a problem for each cause.
func failedCopies() (problems []health.Problem) {
	for _, cause := range slices.Sorted(maps.Keys(metasrvpb.FailedCopy_Cause_name)) {
		failed := nodehealth.FailedCopy{Node: 1, Region: 1024 << 32, Error: "disk I/O error", FitsInPlace: true}
		failed.Cause = metasrvpb.FailedCopy_Cause(cause)
		problems = append(problems, health.CopiesFail([]nodehealth.FailedCopy{failed}))
	}
	return problems
}

// Each health problem has a kind, a severity, subjects, and a command that fixes it or that waits
// until it resolves. Each command of its steps exists.
func TestEachProblemHasARemedy(t *testing.T) {
	ofWholeCluster := []string{
		"BackupOverdue", "CAExpires", "FailoverPaused", "HeartbeatsSlowedDown", "LeaderBehind", "LeaderUnreachable", "LeaseTooShortForLeaderChange",
		"MemberListUnavailable", "MemberStarting", "NoLeader", "Quarantined", "RestoredTokensUnconfirmed", "SchedulerPaused", "StatesDiverged",
		"StatsUnavailable", "TLSPreventsElection", "TablesOrphaned", "ZoneLossStopsFailover", "DatanodesOfOtherCluster", "PurgesBlocked", "StoreNotListed",
		"ElectionPending", "Rehearsal", "VotersUnexpected",
	}
	examples := exampleProblems()
	for _, name := range kindsOfProblems(t) {
		if len(examples[name]) == 0 {
			t.Errorf("health.%s is missing in exampleProblems", name)
		}
		for _, p := range health.ToProtos(examples[name]) {
			if p.Kind == "" || p.Severity == 0 || p.Description == "" {
				t.Errorf("%s needs a kind, a severity and a description: %v", name, p)
			}
			if (len(p.Subjects) == 0) != slices.Contains(ofWholeCluster, name) {
				t.Errorf("%s must either name subjects with about or suchAs, or be listed in ofWholeCluster: %v", name, p)
			}
			if words := strings.Fields(p.Command); len(words) == 0 || len(words) > 2 && slices.Contains([]string{"list", "get", "show", "status"}, words[2]) {
				t.Errorf("%s: no command fixes %v", name, p)
			}
			for _, step := range p.Steps {
				if strings.Contains(p.Description+step.Advice, "metactl ") {
					t.Errorf("%s has a command in a text: %v", name, p)
				}
				for line := range strings.SplitSeq(step.Command, " && ") {
					if err := checkRemedy(line); line != "" && err != nil {
						t.Errorf("%s: %s: %v", name, line, err)
					}
				}
			}
		}
	}
}

// On a terminal, each problem fits in 100 columns, and each command has a line of its own.
func TestEachProblemFitsATerminal(t *testing.T) {
	for name, problems := range exampleProblems() {
		var out strings.Builder
		glance.Screen{Out: output.NewPrinter(&out), Width: 100}.Health(health.Status{State: health.Degraded, Details: problems})
		if long := regexp.MustCompile(`.{101,}`).FindString(out.String()); long != "" {
			t.Errorf("%s has a long line: %s", name, long)
		}
		for _, p := range health.ToProtos(problems) {
			for _, step := range p.Steps {
				if !regexp.MustCompile(`(?m)^ *` + regexp.QuoteMeta(step.Command) + `$`).MatchString(out.String()) {
					t.Errorf("%s has no line for %q:\n%s", name, step.Command, &out)
				}
			}
		}
	}
}

// checkRemedy returns an error if a command line can't be run on the machine of a member. Words in
// capitals stand for arguments.
func checkRemedy(line string) error {
	if args, is := strings.CutPrefix(line, "metactl "); is {
		return checkCommandLine(args)
	}
	others := regexp.MustCompile(`^(metasrv (recover|restore( FILE( --rehearsal)?)?|rebuild( \d+)?)|` +
		`systemctl (start|stop|restart|reload|disable --now) metasrv|mv \S+ \S+|` +
		`rm -r ROLLBACK-FOLDER|timedatectl set-ntp true|` +
		`ping -M do -s 1472 HOST|ip -s link|nc -vz -w 3 HOST RAFT-PORT)$`)
	if !others.MatchString(line) {
		return errors.New("the test doesn't know this command")
	}
	return nil
}

// kindsOfProblems returns the functions of package health that make a Problem.
func kindsOfProblems(t *testing.T) (kinds []string) {
	t.Helper()
	files, err := filepath.Glob("../../internal/health/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, is := d.(*ast.FuncDecl)
			if !is || f.Recv != nil || !f.Name.IsExported() || strings.HasSuffix(name, "_test.go") || f.Type.Results == nil {
				continue
			}
			if result, named := f.Type.Results.List[0].Type.(*ast.Ident); named && result.Name == "Problem" {
				kinds = append(kinds, f.Name.Name)
			}
		}
	}
	if len(kinds) == 0 {
		t.Fatal("package health has no problems")
	}
	return kinds
}

// onProbation returns the notice for some of the nodes 1 to 4. The nodes 3 and 4 are a zone.
func onProbation(nodes ...metasrv.NodeID) health.Problem {
	var findings []nodehealth.Finding
	for _, id := range nodes {
		findings = append(findings, nodehealth.Finding{Node: id, Evidence: "its heartbeats have stopped repeatedly"})
	}
	all := []health.Datanode{{ID: 1, Addr: "a:1", Zone: "a"}, {ID: 2, Zone: "b"}, {ID: 3, Zone: "c"}, {ID: 4, Zone: "c"}}
	return health.OnProbation(findings, all, time.Minute)
}
