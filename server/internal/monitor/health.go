package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
)

const (
	// HealthPath is the HTTP path of the health status of the cluster.
	HealthPath = "/v1/health"
	// healthEvaluationTimeout is the timeout of one health evaluation.
	healthEvaluationTimeout = 5 * time.Second
	// The health status is cached for cacheTTLPerEvalTime times its evaluation time, clamped to
	// [minCacheTTL, maxCacheTTL]. This bounds the CPU cost of frequent requests, even with a
	// million regions.
	minCacheTTL         = time.Second
	cacheTTLPerEvalTime = 20
	maxCacheTTL         = 15 * time.Second
)

// healthCache computes and caches the cluster health for the HTTP endpoint and for metrics. Only
// the metasrv leader can compute it.
type healthCache struct {
	monitor *Monitor

	// evalGroup merges concurrent evaluations into one.
	evalGroup singleflight.Group
	latest    atomic.Pointer[healthStatus]
}

// healthStatus is a cached health evaluation, together with the values of the cluster-wide metrics.
type healthStatus struct {
	health.Status
	stats clusterStats
	// reportedProblems lists the structured problems, which are exported as metrics by kind and
	// member.
	reportedProblems []*metasrvpb.Problem
	expiresAt        time.Time
	// stalled is true if the metasrv leader could not commit.
	stalled bool
}

var errNotServing = errors.New("the member is starting or stopping")

// get returns the cached health status, recomputing it if it has expired. It fails on followers.
func (h *healthCache) get() (*healthStatus, error) {
	if !h.monitor.serving.Load() {
		return nil, errNotServing
	}
	if err := h.monitor.member.RequireLeader(); err != nil {
		return nil, err
	}
	stalled := len(h.monitor.member.StalledVoters()) > 0
	if latest := h.latest.Load(); latest != nil && time.Now().Before(latest.expiresAt) && latest.stalled == stalled {
		return latest, nil
	}
	result, err, _ := h.evalGroup.Do("", func() (any, error) { return h.evaluate() })
	if err != nil {
		return nil, err
	}
	return result.(*healthStatus), nil
}

// evaluate computes the health status and caches it.
func (h *healthCache) evaluate() (*healthStatus, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), healthEvaluationTimeout)
	defer cancel()
	stats, err := h.monitor.collectStats(ctx)
	if err != nil {
		return nil, err
	}
	own, s := h.monitor.status(ctx)
	cluster := s.leaderCluster(own)
	cluster.Stats = stats.totals
	if !cluster.Leader.GetLeaderReady() { // the term has just ended
		return nil, h.monitor.member.NotLeaderError()
	}
	result := &healthStatus{Status: health.Evaluate(*cluster), stats: stats, reportedProblems: cluster.ReportedProblems()}
	result.stalled = len(s.stalledVoters) > 0
	result.expiresAt = time.Now().Add(min(maxCacheTTL, max(minCacheTTL, cacheTTLPerEvalTime*time.Since(began))))
	h.latest.Store(result)
	return result, nil
}

// leaderCluster collects the leader's view of all members as input for health.Evaluate. It leaves
// Stats unset.
func (s *snapshot) leaderCluster(own *metasrvpb.StatusResponse) *health.Cluster {
	c := &health.Cluster{Leader: own, Pods: s.pods(), NodeNames: s.nodeName, Now: s.now}
	for _, other := range s.members {
		known := health.Member{ID: other.Record.GetId(), Voter: other.Voter, NonVoter: !other.Voter, BrokenLinks: brokenLinks(other.Links)}
		switch {
		case known.ID == s.id:
			known.Status = own
		case health.HasLogConflict(own.GetProblems(), known.ID), other.Silent > 0 && health.HasKnownCause(own.GetProblems(), known.ID):
		case other.Silent > 0:
			p := health.MemberUnresponsive(known.ID, other.Silent)
			c.ProbeProblems = append(c.ProbeProblems, p.Since(c.Now.Add(-other.Silent)))
		case other.Record.GetGrpcAddr() == "":
			c.ProbeProblems = append(c.ProbeProblems, health.MemberAddressUnknown(known.ID, true))
		default:
			known.Status = &metasrvpb.StatusResponse{Leader: own.GetLeader(), NotReady: other.NotReady}
			if other.DiskFull {
				known.Status.DiskFull = fmt.Sprintf("the disk of member %s is full. Free some space there; no restart is needed", known.ID)
				known.Status.FullDiskMemberIds = []string{known.ID}
			}
		}
		c.Members = append(c.Members, known)
	}
	return c
}

func (s *snapshot) pods() health.Pods {
	var members []*metasrvpb.Member
	for _, other := range s.members {
		r := other.Record
		members = append(members, &metasrvpb.Member{Id: r.GetId(), RaftAddr: r.GetRaftAddr(), GrpcAddr: r.GetGrpcAddr()})
	}
	return health.PodsOf(members)
}

// nodeName implements mention.NodeNames.
func (s *snapshot) nodeName(id uint64) string {
	record, _ := heartbeat.Node(s.view, metasrv.NodeID(id)) // a removed node has no name
	return mention.NodeName(record.GetInfo().GetLabels())
}

// fallbackClusterHealth builds a reduced input for health.Evaluate from local information. It is
// the fallback when the full evaluation has failed with err.
func (m *Monitor) fallbackClusterHealth(ctx context.Context, err error) *health.Cluster {
	own, s := m.status(ctx)
	if own.GetLeaderReady() {
		c := s.leaderCluster(own)
		c.ProbeProblems = append(c.ProbeProblems, health.StatsUnavailable(err))
		return c
	}
	c := s.followerCluster(own)
	if own.GetLeader() != nil {
		c.ProbeProblems = append(c.ProbeProblems, health.LeaderNotReady(own.GetLeader().GetId()))
	}
	return c
}

// followerCluster returns the input for health.Evaluate on a member that is not a ready leader.
func (s *snapshot) followerCluster(own *metasrvpb.StatusResponse) *health.Cluster {
	c := &health.Cluster{Members: []health.Member{{ID: s.id, Status: own}}, Pods: s.pods(), NodeNames: s.nodeName, Now: s.now}
	switch {
	case own.GetLeader() != nil:
	case health.IsBlockedOnlyByTLS(own):
		c.ProbeProblems = append(c.ProbeProblems, health.TLSPreventsElection())
	case own.GetWaitsFor() != "":
		c.ProbeProblems = append(c.ProbeProblems, health.BootstrapPending(s.id, health.JoinWaitOf(own)))
	default:
		members, silentSince := s.memberRoles(), s.peers.SilentSince
		problem := health.NoLeader()
		if health.MajorityResponds(members, silentSince) {
			problem = health.ElectionPending()
		}
		c.ProbeProblems = append(c.ProbeProblems, problem)
		c.Causes = health.MemberCauses(s.id, members, silentSince)
	}
	return c
}

// ServeHTTP responds with the health status as JSON. The status is 503 if the cluster is
// unavailable. A follower redirects to the metasrv leader.
func (h *healthCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h.get()
	if err != nil && !errors.Is(err, errNotServing) {
		leader, ok := h.monitor.member.Leader()
		if ok && leader.GetId() != h.monitor.member.ID() && leader.GetHttpAddr() != "" {
			scheme := "http://"
			if r.TLS != nil {
				scheme = "https://"
			}
			http.Redirect(w, r, scheme+leader.GetHttpAddr()+HealthPath, http.StatusTemporaryRedirect)
			return
		}
	}
	WriteHealth(w, h.statusOf(r.Context(), result, err))
}

// WriteHealth writes the response of HealthPath.
func WriteHealth(w http.ResponseWriter, status health.Status) {
	w.Header().Set("Content-Type", "application/json")
	if status.State == health.Unavailable {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(status) // fails only if the client has disconnected
}

// statusOf returns the health status for the results of get.
func (h *healthCache) statusOf(ctx context.Context, result *healthStatus, err error) health.Status {
	switch {
	case err == nil:
		return result.Status
	case errors.Is(err, errNotServing):
		return health.Evaluate(health.Cluster{ProbeProblems: []health.Problem{health.MemberStarting()}, Now: time.Now()})
	}
	return health.Evaluate(*h.monitor.fallbackClusterHealth(ctx, err))
}

// Health returns the same status as HealthPath. It returns ErrNotLeader if another member leads.
func (m *Monitor) Health(ctx context.Context) (*metasrvpb.GetHealthResponse, error) {
	result, err := m.health.get()
	if errors.Is(err, errNotServing) { // that says nothing about the cluster
		return nil, metasrv.ErrNotReady.With("%v", err)
	}
	if leader, ok := m.member.Leader(); err != nil && ok && leader.GetId() != m.member.ID() {
		return nil, m.member.NotLeaderError()
	}
	s := m.health.statusOf(ctx, result, err)
	resp := &metasrvpb.GetHealthResponse{
		Header: member.NewResponseHeader(m.member.View()), State: string(s.State), Problems: s.Problems, Notices: s.Notices,
		MemberFailures: uint32(s.MemberFailures), DatanodeFailures: s.DatanodeFailures, Details: health.ToProtos(s.Details),
		Outage: s.Outage, Causes: health.ToProtos(s.Causes),
	}
	if err == nil {
		resp.Stats = result.stats.totals
	}
	return resp, nil
}
