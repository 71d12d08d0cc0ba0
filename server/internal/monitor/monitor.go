package monitor

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/reach"
	"github.com/metasrv/metasrv/server/internal/recorder"
)

// Member is the subset of member.Member that a Monitor uses.
type Member interface {
	Age() (time.Duration, bool)
	Done() <-chan struct{}
	Err() error
	ID() string
	Leader() (*storagepb.MemberRecord, bool)
	LeaderInfo() *metasrvpb.Member
	Leadership() (raftfsm.Leadership, bool)
	Log() *slog.Logger
	MemberInfos() []*metasrvpb.Member
	Members() []raftfsm.Member
	NotLeaderError() error
	PauseReason(view state.View) string
	Reachability() *reach.Tracker
	PeerStatus() raftfsm.PeerStatus
	ProbeMembers(ctx context.Context, ids []string) []raftfsm.Member
	ProbeMemberLinks(ctx context.Context, ids []string) []raftfsm.Member
	ReplicaCounter() *observed.Counter
	RequireLeader() error
	BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view member.ReadView, release func(), err error)
	StalledVoters() []string
	Status() raftfsm.Status
	Term() *member.Term
	UnansweredFor(id string) time.Duration
	HeartbeatTracker() *heartbeat.Tracker
	View() state.View
}

// Authorizer is the subset of access.Authorizer that a Monitor uses.
type Authorizer interface {
	CheckAuthRequirement() error
	CallerCredentials(now time.Time) []access.CallerCredential
}

// Sources holds the server components that a Monitor inspects.
type Sources struct {
	Authorizer Authorizer
	Conns      *admit.ConnTracker
	Backups    *backup.Schedule
	// Certificates maps a port name ("client" or "peer") to its certificate store.
	Certificates map[string]*certs.Store
	// Settings returns the member's current security settings.
	Settings func() *metasrvpb.SecuritySettings
	// SharedFlags has the member's values of the flags that all members must share.
	SharedFlags map[string]string
	// CheckForwarding returns the metasrv leader and the reason if calls can't be forwarded to it.
	CheckForwarding func() (unreachable *metasrvpb.Member, reason string)
	// MemoryLimit returns how many bytes of live data the member can hold.
	MemoryLimit func() (bytes uint64, isEstimate bool)
	// RebuildsAtStart is true if --restore-from datanodes also applies to the member's next start.
	RebuildsAtStart bool
	// AdmitsMembers is true if the member runs with --initial-cluster-state auto.
	AdmitsMembers bool
	// ExpectedMembers is the value of --expected-members.
	ExpectedMembers int
}

// Monitor detects health problems of this member. On the metasrv leader, it also detects
// cluster-wide problems.
type Monitor struct {
	Sources
	member       Member
	startedAt    time.Time
	serving      atomic.Bool
	lastReplicas lastReplicaCache
	health       healthCache
	foreign      foreignNodes
	// starts has the start times of problems, by source: ownProblems, leaderProblems, the details
	// of Status, and ClusterStats.
	starts struct{ own, leader, details, regions health.StartTimes }
	// leaderless is set while WatchProblems finds no metasrv leader.
	leaderless atomic.Pointer[recorder.Leaderless]
	// liveHeap is the smallest live heap within liveHeapWindow, in bytes.
	liveHeap atomic.Uint64
	// failedProbes is the latest result of ProbePeers, or nil.
	failedProbes atomic.Pointer[[]raftfsm.TLSFailure]
	// Progress, violations and risks hold the latest results of the leader's periodic checks. Each
	// is nil until its first check in the current term.
	Progress   atomic.Pointer[ProcedureProgress]
	violations atomic.Pointer[placementViolations]
	risks      atomic.Pointer[observed.Risks]
}

// New returns a Monitor, which reports the member as not ready until SetServing(true).
func New(source Member, sources Sources) *Monitor {
	m := &Monitor{Sources: sources, member: source, startedAt: time.Now()}
	m.health.monitor = m
	return m
}

// SetServing records whether the member serves requests. It is false during start and shutdown.
func (m *Monitor) SetServing(serving bool) { m.serving.Store(serving) }

// RemoteLeaderID returns the id of the metasrv leader if this member serves as a follower, or "".
func (m *Monitor) RemoteLeaderID() string {
	if !m.serving.Load() {
		return ""
	}
	if id := m.member.LeaderInfo().GetId(); id != m.member.ID() {
		return id
	}
	return ""
}

// HealthHandler returns a handler of HealthPath that asks no other member.
func (m *Monitor) HealthHandler() http.Handler { return &m.health }

// Register registers the metrics of the member and the cluster. The member must be open.
func (m *Monitor) Register(r prometheus.Registerer) {
	r.MustRegister(newNodeCollector(m.member, func() bool { return AllPassed(m.Readiness()) }),
		certificateCollector(m.Certificates), &m.health, schedulerCollector{m}, securityCollector{m}, limitCollector{m.member})
	m.registerMemoryMetrics(r)
}
