package monitor

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/tablelimit"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
)

// snapshot is the input of the detectors. It has only data, which detectors must not modify. It is
// read in stages, so that a caller pays only for the stages that its detectors need.
type snapshot struct {
	// readSetup sets these fields.
	now               time.Time
	id                string
	certificates      map[string]certificateValidity
	rebuildsAtStart   bool
	unreachableLeader *metasrvpb.Member
	forwardingError   string

	// readMember adds these fields.
	status                 raftfsm.Status
	view                   state.View
	peers                  raftfsm.PeerStatus
	stalledVoters          []string
	failedProbes           []raftfsm.TLSFailure
	memory                 health.Memory
	lacksAuth              bool
	cutOffNodes            []uint64
	grpcAddr               string // only if there are cutOffNodes
	exceededLimit          string
	connections, openFiles int

	// readStatus adds this field.
	members []raftfsm.Member

	// readCluster adds these fields. scheduler is nil if the settings can't be read.
	scheduler       *decision.Settings
	security        health.MemberSettings
	sharedFlags     map[string]string
	expiries        []*peerpb.Expiry
	foreignNodes    []*peerpb.ForeignNode
	admitsMembers   bool
	expectedMembers int
	reservedStops   []*metasrvpb.StopReservation
	isBackupOverdue bool
	backupStore     string
	lastBackup      time.Time

	// readTerm adds these fields. The first three are nil until their first check in the term.
	risks          *observed.Risks
	violations     *placementViolations
	progress       *ProcedureProgress
	leads          bool
	settings       control.Settings
	halt           control.Halt
	pace           heartbeat.Pace
	grantedLease   time.Duration
	leaseWaits     []observed.NodeLeaseWait
	groupProblems  []health.Problem
	renamedTables  []string
	unlistedStores []string
	limits         []tablelimit.Status
	blockedPurges  uint64
	purgeError     error
	overloads      []health.Problem
	retryAtMs      map[metasrvpb.SchedulerPolicy]int64

	// readNodes adds these fields.
	nodes            []heartbeat.NodeStatus
	keptCopies       map[metasrv.NodeID]heartbeat.LastCopy
	drainObstacles   map[metasrv.NodeID]string
	flappingNodes    []metasrv.NodeID
	tlsRejection     string
	sharedAddr       string
	nodesAtAddr      []metasrv.NodeID
	wrongAddresses   []heartbeat.WrongAddress
	verdict          nodehealth.Verdict
	crashingRequests []nodehealth.CrashingRequest
	refusedSenders   map[metasrv.NodeID][]*metasrvpb.IncarnationStamp
	copies           map[metasrv.NodeID]*nodehealth.Copies

	// readRefusals adds these fields.
	refusals  []heartbeat.Refusal
	takeovers []health.Takeover

	// readReplicas adds these fields.
	damaged, damagedLastCopies, stranded []heartbeat.DamagedReplica
	differences                          []observed.Difference
	failingRegions                       map[metasrv.RegionID]nodehealth.FailingRegion
	failedCopies                         []nodehealth.FailedCopy
	blockedRegions                       []nodehealth.BlockedRegion
	blockedReplicas                      []nodehealth.Blocked
}

// readSetup returns a snapshot for setupDetectors. The member need not be open.
func (m *Monitor) readSetup(now time.Time) *snapshot {
	s := &snapshot{now: now, id: m.member.ID(), certificates: readValidities(m.Certificates)}
	if m.serving.Load() {
		s.rebuildsAtStart = m.RebuildsAtStart && m.member.Status().ClusterID != 0
		s.unreachableLeader, s.forwardingError = m.CheckForwarding()
	}
	return s
}

// readMember returns a snapshot for memberDetectors. Its cost doesn't grow with the cluster.
func (m *Monitor) readMember(now time.Time) *snapshot {
	s := m.readSetup(now)
	s.status = m.member.Status()
	s.view = m.member.View()
	s.peers = m.member.PeerStatus()
	s.stalledVoters = m.member.StalledVoters()
	if probed := m.failedProbes.Load(); probed != nil {
		s.failedProbes = *probed
	}
	s.memory = m.memoryAt(s.view)
	s.lacksAuth = m.Authorizer.CheckAuthRequirement() != nil
	s.cutOffNodes = m.member.Reachability().CutOffNodes()
	if len(s.cutOffNodes) > 0 {
		s.grpcAddr = m.advertisedGRPCAddr()
	}
	s.exceededLimit, s.connections = m.Conns.ExceededLimit()
	s.openFiles = m.Conns.Files.Limit
	return s
}

// readStatus returns a snapshot for the status of a follower.
func (m *Monitor) readStatus(now time.Time) *snapshot {
	s := m.readMember(now)
	s.members = m.member.Members()
	return s
}

// readCluster completes a result of readStatus. t is nil unless this member is the metasrv leader.
func (m *Monitor) readCluster(ctx context.Context, s *snapshot, t *member.Term) {
	if set, err := decision.SettingsOf(s.view); err == nil { // the scheduler loops log the error
		s.scheduler = &set
	}
	s.security = m.memberSecuritySettings(s.members)
	s.sharedFlags = m.SharedFlags
	s.expiries = access.ExpiringSoon(m.Authorizer.CallerCredentials(s.now), s.now)
	s.foreignNodes = m.foreign.recent(s.now)
	s.admitsMembers = m.AdmitsMembers
	s.expectedMembers = m.ExpectedMembers
	s.reservedStops = m.reservations(s.view)
	s.lastBackup, s.isBackupOverdue = m.Backups.Overdue(s.now)
	if s.isBackupOverdue {
		s.backupStore = m.Backups.Store.String()
	}
	if t != nil {
		m.readTerm(ctx, s, t)
		m.readNodes(s, t)
		m.readRefusals(ctx, s, t)
		readReplicas(s, t.Tracker)
	}
}

func (m *Monitor) readTerm(ctx context.Context, s *snapshot, t *member.Term) {
	s.risks = m.risks.Load()
	if s.risks != nil && s.risks.Short.IsOutdated(s.view) {
		s.risks = new(*s.risks)
		s.risks.Short = nil
	}
	s.violations = m.violations.Load()
	s.progress = m.Progress.Load()
	s.leads = true
	s.settings = t.Settings()
	s.halt = t.Halt(s.view)
	s.pace = t.Tracker.Pace()
	s.grantedLease = t.Tracker.Config().Lease
	s.leaseWaits, _ = observed.LeaseWaits(ctx, s.view, t.Tracker, m.member.ReplicaCounter(), s.now) // collectStats reports the error
	s.groupProblems = m.groupProblems(s.view)
	s.renamedTables = t.Restore.RenamedTableNames(s.view)
	s.unlistedStores = t.Restore.UnlistedStores()
	s.limits = t.Limits.Tables(s.now)
	s.blockedPurges, s.purgeError = t.Purger.Blocked()
	s.overloads = t.Scheduler.OverloadNotices()
	s.retryAtMs = map[metasrvpb.SchedulerPolicy]int64{}
	if s.scheduler != nil {
		for _, p := range s.scheduler.Policies {
			s.retryAtMs[p.Policy] = t.Scheduler.RetryAtMs(p.Policy)
		}
	}
}

func (m *Monitor) readNodes(s *snapshot, t *member.Term) {
	s.nodes, _ = t.Tracker.Nodes(s.view, s.now) // ListNodes reports the error
	s.keptCopies = map[metasrv.NodeID]heartbeat.LastCopy{}
	s.drainObstacles = map[metasrv.NodeID]string{}
	for _, n := range s.nodes {
		if c := t.Tracker.LastCopy(s.view, router.Rules{}, n.ID); c.Region != 0 {
			s.keptCopies[n.ID] = c
		}
		if n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINING && len(s.drainObstacles) < maxCheckedDrains {
			s.drainObstacles[n.ID] = t.Moves.DrainObstacle(n.ID)
		}
	}
	s.flappingNodes = t.Scheduler.FlappingNodes()
	if store := m.Certificates["client"]; store != nil {
		s.tlsRejection = store.LastRejection()
	}
	s.sharedAddr, s.nodesAtAddr = t.Tracker.SharedAddress(s.view, s.now)
	s.wrongAddresses = t.Tracker.WrongAddresses(s.view, s.now)
	s.verdict = t.Tracker.Suspects().Verdict()
	s.crashingRequests = t.Tracker.Suspects().CrashingRequests(s.now)
	s.refusedSenders = t.Tracker.Suspects().RefusedSenders(s.now)
	s.copies = t.Tracker.Copies(s.now)
}

// readReplicas reads only the routes of regions about which nodes have reported a fault.
func readReplicas(s *snapshot, t *heartbeat.Tracker) {
	c := observed.New(s.view, t, nil, s.now)
	s.damaged, s.damagedLastCopies = c.DamagedReplicas()
	s.stranded = t.StrandedReplicas(s.now)
	s.differences = c.Differences()
	s.failingRegions = c.FailingRegions()
	s.failedCopies = c.FailedCopies()
	s.blockedRegions, s.blockedReplicas = c.BlockedReplicas()
}

// nodesWhere returns the nodes that match, in a new slice.
func (s *snapshot) nodesWhere(matches func(heartbeat.NodeStatus) bool) (found []heartbeat.NodeStatus) {
	for _, n := range s.nodes {
		if matches(n) {
			found = append(found, n)
		}
	}
	return found
}
