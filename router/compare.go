package router

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// CompareReport compares a node's reported replicas of table with the replicated state. It returns
// which replicas may lead, and the instructions that fix any differences. It drops replicas by the
// same rules as ReplicasToDrop. address resolves a node id to its address.
//
// Only regions of PUBLIC and RETAINED tables may have leaders. Missing replicas of a CREATING table
// are ignored, because the frontend creates them.
func CompareReport(
	v state.View, reporter heartbeat.Reporter, table metasrv.TableID, report []heartbeat.RegionReport, address func(metasrv.NodeID) string,
) (heartbeat.ComparisonResult, error) {
	return (&tableComparison{view: v, reporter: reporter, table: table, report: report, address: address}).run(nil)
}

// run compares the report. It reads only the regions of the reporting node, unless the node has
// replicas that it shouldn't have.
func (c *tableComparison) run(cache *nodeRegionsCache) (heartbeat.ComparisonResult, error) {
	v := c.view
	var retired []Record
	current := tableState(v, c.table)
	c.retained = current == metasrvpb.TableState_TABLE_STATE_RETAINED && v.ClusterVersion() >= catalog.TableIdentityMinVersion
	if current == metasrvpb.TableState_TABLE_STATE_UNSPECIFIED && cache != nil {
		cache.evict(c.table) // a comparison with an older view may have indexed it after its removal
	}
	switch {
	case isAbortingOrDropping(current):
		record, err := c.retiredRecord(cache)
		if err != nil {
			return heartbeat.ComparisonResult{}, err
		}
		retired = []Record{record}
	case len(c.report) > 0 || catalog.IsMaintained(current) && c.reporter.KeepsLeases:
		regions, err := cache.regionsOn(v, c.table, c.reporter.Node)
		if err != nil {
			return heartbeat.ComparisonResult{}, err
		}
		if c.public = catalog.IsMaintained(current); c.public && c.reporter.KeepsLeases {
			if statuses, ok := matchesState(regions, c.reporter, c.report); ok {
				return heartbeat.ComparisonResult{Standings: statuses}, nil
			}
		}
		c.minInSync = cache.minInSyncOf(v, c.table)
		if c.own, err = decodeRoute(routeKey(c.table), regions); err != nil {
			return heartbeat.ComparisonResult{}, err
		}
	}
	c.Gone = completedDrops(retired, c.reporter.Node, c.report)
	if err := c.dropObsoleteReplicas(retired); err != nil {
		return heartbeat.ComparisonResult{}, err
	}
	if !c.reporter.KeepsLeases {
		return c.ComparisonResult, nil
	}
	c.denyAllLeases()
	if isRouteUnverified(v, c.table) {
		c.Waits = true // send no instructions: they would overwrite the reported epochs
	} else if c.public {
		for _, region := range c.own.Regions {
			c.compareRegion(region)
		}
		if err := cmp.Or(c.describeLearners(), c.addOpenInstructions()); err != nil {
			return heartbeat.ComparisonResult{}, err
		}
	}
	return c.ComparisonResult, nil
}

// retiredRecord returns an ABORTING or DROPPING table with only the regions of the reporting node.
// Record.Table is nil if the report is empty, because only instructions need it.
func (c *tableComparison) retiredRecord(cache *nodeRegionsCache) (record Record, err error) {
	regions, err := cache.regionsOn(c.view, c.table, c.reporter.Node)
	if err != nil {
		return Record{}, err
	}
	if record.Route, err = decodeRoute(routeKey(c.table), regions); err != nil || len(c.report) == 0 {
		return record, err
	}
	record.Table, err = decodeWithoutRule(catalog.TableValue(c.view, c.table))
	return record, err
}

// decodeWithoutRule decodes a table without its partition rule, which may have a bound for each
// region.
func decodeWithoutRule(value []byte) (*storagepb.TableRecord, error) {
	table := &storagepb.TableRecord{}
	rule := table.ProtoReflect().Descriptor().Fields().ByName("partition_rule").Number()
	for at := 0; at < len(value); {
		field, _, size := protowire.ConsumeField(value[at:])
		if size < 0 {
			break // Decode reports the error
		}
		if field == rule {
			value = slices.Concat(value[:at], value[at+size:])
			break
		}
		at += size
	}
	return table, state.Decode(value, table)
}

// tableOrEmpty returns the table and its route regardless of the table's lifecycle state, or an
// empty Record if it doesn't exist.
func tableOrEmpty(v state.View, id metasrv.TableID) (Record, error) {
	table, err := catalog.GetTable(v, id)
	if isNotFound(err) {
		return Record{}, nil
	}
	if err != nil {
		return Record{}, err
	}
	return withRoute(v, table)
}

// tableComparison holds the inputs and the result of comparing one node's report of a table with
// the replicated state.
type tableComparison struct {
	view     state.View
	reporter heartbeat.Reporter
	table    metasrv.TableID
	public   bool // PUBLIC or RETAINED
	// retained is the value of RegionConfig.table_retained.
	retained  bool
	minInSync MinInSync
	// own has the regions with a replica on the reporting node. It is nil for a table that is being
	// dropped.
	own     *storagepb.RouteRecord
	report  []heartbeat.RegionReport
	address func(metasrv.NodeID) string
	// nextReport is the likely index of the next replica in report.
	nextReport int
	// learners lists the AddLearner instructions, and learnerRegions the region of each.
	learners       []*metasrvpb.AddLearner
	learnerRegions []*storagepb.RegionRecord
	// toOpen has the shared regions that the node should open.
	toOpen []*metasrvpb.RegionConfig
	heartbeat.ComparisonResult
}

// dropObsoleteReplicas adds an instruction for each reported replica that the node must drop.
func (c *tableComparison) dropObsoleteReplicas(retired []Record) error {
	if len(c.report) == 0 {
		return nil
	}
	c.Standings = make([]heartbeat.LeaseEligibility, len(c.report))
	assigned := make([]bool, len(c.report))
	for _, region := range c.own.GetRegions() {
		for _, replica := range region.Replicas {
			if replica.NodeId != uint64(c.reporter.Node) {
				continue
			}
			if at := c.findReport(region, replica); at >= 0 {
				assigned[at] = true
			}
		}
	}
	if !slices.Contains(assigned, false) {
		return nil
	}
	if c.isShared() {
		c.closeUnassignedRegions(assigned)
		return nil
	}
	checker, behind := newDropChecker(c.view, retired), c.public && c.lacksLineage()
	for _, r := range c.report {
		reason, kept, err := checker.dropReason(r)
		if err != nil {
			return err
		}
		if kept {
			c.Kept, c.Waits = true, true // compare again with the next heartbeat
		}
		if reason != "" && behind && checker.hasLeftRoute(r.Region) {
			c.Waits = true
		} else if reason != "" {
			c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: checker.dropInstruction(r, reason)}})
		}
	}
	return nil
}

// denyAllLeases denies a lease to every replica that claims leadership. This is the default,
// which compareLeader overrides for elected leaders.
func (c *tableComparison) denyAllLeases() {
	for i, r := range c.report {
		if r.Leads() {
			c.Standings[i] = heartbeat.Refused
		}
	}
}

func (c *tableComparison) addInstruction(i *metasrvpb.Instruction) {
	c.Instructions = append(c.Instructions, i)
}

// compareRegion checks the node's replica of region against its report, and adds any needed
// instructions. The table must be PUBLIC or RETAINED.
func (c *tableComparison) compareRegion(region *storagepb.RegionRecord) {
	if AwaitsRestore(region) {
		return // send no instruction: it would overwrite the reported epoch
	}
	for _, replica := range region.Replicas {
		if replica.NodeId != uint64(c.reporter.Node) {
			continue
		}
		if replica.StorageGeneration != c.reporter.StorageGeneration {
			c.recordAbsent(region, replica, true)
			continue // no instruction can fix a lost replica
		}
		at := c.findReport(region, replica)
		switch leads := region.LeaderReplicaId == replica.ReplicaId; {
		case at < 0:
			c.recordAbsent(region, replica, false)
			c.openMissingReplica(region, replica)
		case leads && region.Demoting:
			c.Demoting = append(c.Demoting, metasrv.RegionID(region.RegionId))
			c.demote(region, c.report[at], "the region is being handed over")
		case leads:
			c.compareLeader(region, at)
		case c.report[at].Leads():
			c.demote(region, c.report[at], "another replica leads the region")
		default:
			c.compareFollower(region, replica, c.report[at])
		}
	}
}

// findReport returns the index of replica in the report, or -1. The search starts behind the last
// match, because reports and routes usually have the same order.
func (c *tableComparison) findReport(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord) int {
	for _, from := range [...]int{c.nextReport, 0} {
		for i := from; i < len(c.report); i++ {
			if r := &c.report[i]; uint64(r.Region) == region.RegionId && uint64(r.Replica) == replica.ReplicaId {
				c.nextReport = i + 1
				return i
			}
		}
	}
	return -1
}

func (c *tableComparison) recordAbsent(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord, lost bool) {
	if replica.InSync || region.LeaderReplicaId == replica.ReplicaId {
		c.Absent = append(c.Absent, heartbeat.Absence{Region: metasrv.RegionID(region.RegionId), Replica: metasrv.ReplicaID(replica.ReplicaId), Lost: lost})
	}
}

// openMissingReplica instructs the node to open a replica that it doesn't report. A learner may not
// exist yet, so it gets AddLearner, which is idempotent.
func (c *tableComparison) openMissingReplica(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord) {
	if c.isShared() {
		c.openSharedRegion(region)
		return
	}
	if !replica.Learner {
		c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_OpenRegion{
			OpenRegion: &metasrvpb.OpenRegion{ReplicaId: replica.ReplicaId, Config: c.regionConfig(region)},
		}})
		return
	}
	add := &metasrvpb.AddLearner{ReplicaId: replica.ReplicaId, Config: c.regionConfig(region)}
	c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_AddLearner{AddLearner: add}})
	c.learners, c.learnerRegions = append(c.learners, add), append(c.learnerRegions, region)
}

// describeLearners adds the table and the region to each AddLearner instruction. It decodes the
// table once for all of them.
func (c *tableComparison) describeLearners() error {
	if len(c.learners) == 0 {
		return nil
	}
	table, err := catalog.GetTable(c.view, c.table)
	if err != nil {
		return err
	}
	route := NewBuilder(c.address).Add(Record{Table: table, Route: &storagepb.RouteRecord{Regions: c.learnerRegions}})
	for i, add := range c.learners {
		add.Table, add.Region = catalog.ToTable(table), route.RegionRoutes[i].Region
		add.Table.Schema = schemaForNewReplica(c.view, c.reporter.Node, table)
	}
	return nil
}

func (c *tableComparison) demote(region *storagepb.RegionRecord, r heartbeat.RegionReport, reason string) {
	if !r.Leads() {
		return
	}
	c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DemoteRegion{
		DemoteRegion: &metasrvpb.DemoteRegion{ReplicaId: uint64(r.Replica), Config: c.regionConfig(region), Reason: reason},
	}})
}

// compareLeader checks the report of the region's elected leader, and adds a PromoteRegion
// instruction on a mismatch. A leader whose configuration is newer than the stored one gets no
// lease. That happens only if metasrv has lost writes.
func (c *tableComparison) compareLeader(region *storagepb.RegionRecord, at int) {
	r := c.report[at]
	if !c.isShared() && watermark.IsAbove(region, r) {
		c.Absent = append(c.Absent, heartbeat.Absence{Region: r.Region, Replica: r.Replica, SetBack: true})
		c.Waits = true // a growing log causes no new comparison
		return
	}
	if r.Leads() && r.LeaderEpoch == region.LeaderEpoch {
		if c.reporter.IsOpening(&r) {
			c.Absent, c.Waits = append(c.Absent, heartbeat.Absence{Region: r.Region, Replica: r.Replica, Opening: true}), true
		}
		switch {
		case r.ConfVersion == region.ConfVersion:
			c.Standings[at] = heartbeat.Leading
			return
		case r.ConfVersion < region.ConfVersion:
			c.Standings[at] = heartbeat.Outdated
		}
	}
	if r.LeaderEpoch < region.LeaderEpoch || r.LeaderEpoch == region.LeaderEpoch && !r.Leads() {
		c.Absent = append(c.Absent, heartbeat.Absence{Region: r.Region, Replica: r.Replica, Unled: region.LeaderEpoch})
	}
	if c.isShared() && (r.LeaderEpoch < region.LeaderEpoch || c.Standings[at] == heartbeat.Outdated) {
		c.openSharedRegion(region) // it has the table's definition
		return
	}
	c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{
		PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: uint64(r.Replica), Config: c.regionConfig(region)},
	}})
}

// compareFollower sends CatchUpRegion if a follower or learner reports the wrong role, epoch or
// conf version.
func (c *tableComparison) compareFollower(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord, r heartbeat.RegionReport) {
	role := metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	if replica.Learner {
		role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	}
	if r.Role == role && r.LeaderEpoch == region.LeaderEpoch && r.ConfVersion == region.ConfVersion {
		return
	}
	c.addInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_CatchUpRegion{
		CatchUpRegion: &metasrvpb.CatchUpRegion{ReplicaId: replica.ReplicaId, Config: c.regionConfig(region)},
	}})
}

func (c *tableComparison) regionConfig(region *storagepb.RegionRecord) *metasrvpb.RegionConfig {
	config := &metasrvpb.RegionConfig{
		RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
		LeaderReplicaId: region.LeaderReplicaId, Lineage: region.Lineage, TableRetained: c.retained,
		Forks: forksOf(c.view, metasrv.RegionID(region.RegionId)), MinInSyncReplicas: c.minInSync.Replicas, MinInSyncIsExplicit: c.minInSync.Explicit,
	}
	if isBeingRecreated(region) {
		config.LeaderReplicaId = 0 // for its datanode, the replica is an ordinary learner
	}
	for _, r := range region.Replicas {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{
			ReplicaId: r.ReplicaId, Peer: &metasrvpb.Peer{Id: r.NodeId, Addr: c.address(metasrv.NodeID(r.NodeId))},
			InSync: r.InSync, Learner: r.Learner, Eligible: r.Eligible,
		})
	}
	return config
}
