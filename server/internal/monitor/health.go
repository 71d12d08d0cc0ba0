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

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// HealthPath is the HTTP path of the health status of the cluster.
	HealthPath = "/v1/health"
	// evaluationTimeout limits the time to work out one health status.
	evaluationTimeout = 5 * time.Second
	// A health status is cached for minCacheTTL, or for cacheCostFactor times as long as it took to
	// work out, if that is longer, up to maxCacheTTL. So frequent requests need little of a core,
	// even if there are a million regions.
	minCacheTTL     = time.Second
	cacheCostFactor = 20
	maxCacheTTL     = 15 * time.Second
)

// healthCache gives the health status of the cluster for HTTP and for the metrics. Only the metasrv
// leader can evaluate the cluster.
type healthCache struct {
	monitor *Monitor

	// evaluating makes concurrent callers share the work for a health status, and its error.
	evaluating singleflight.Group
	latest     atomic.Pointer[healthStatus]
}

// healthStatus is a health status with the stats that the metrics show. It expires at the time
// until.
type healthStatus struct {
	health.Status
	stats clusterStats
	// reported has the problems of the health status that have a kind.
	reported []*metasrvpb.Problem
	until    time.Time
}

var errNotStarted = errors.New("the member is starting or stopping")

// get returns the health status. It returns an error if this member isn't the metasrv leader.
func (h *healthCache) get() (*healthStatus, error) {
	if !h.monitor.serving.Load() {
		return nil, errNotStarted
	}
	if err := h.monitor.member.RequireLeader(); err != nil {
		return nil, err
	}
	if latest := h.latest.Load(); latest != nil && time.Now().Before(latest.until) {
		return latest, nil
	}
	result, err, _ := h.evaluating.Do("", func() (any, error) { return h.evaluate() })
	if err != nil {
		return nil, err
	}
	return result.(*healthStatus), nil
}

// evaluate works out a new health status.
func (h *healthCache) evaluate() (*healthStatus, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), evaluationTimeout)
	defer cancel()
	stats, err := h.monitor.collectStats(ctx)
	if err != nil {
		return nil, err
	}
	cluster := h.monitor.clusterHealth(ctx)
	cluster.Stats = stats.totals
	if !cluster.Leader.GetLeaderReady() { // the term has just ended
		return nil, h.monitor.member.NotLeaderError()
	}
	result := &healthStatus{Status: health.Evaluate(cluster), stats: stats, reported: cluster.Reported()}
	result.until = time.Now().Add(min(maxCacheTTL, max(minCacheTTL, cacheCostFactor*time.Since(began))))
	h.latest.Store(result)
	return result, nil
}

// clusterHealth returns what the metasrv leader knows about the cluster, without the totals.
func (m *Monitor) clusterHealth(ctx context.Context) health.Cluster {
	own := m.Status(ctx)
	c := health.Cluster{Leader: own}
	for _, other := range m.member.Members() {
		known := health.Member{ID: other.Record.GetId(), Voter: other.Voter, NonVoter: !other.Voter}
		switch {
		case known.ID == m.member.ID():
			known.Status = own
		case health.KeepsEntries(own.GetProblems(), known.ID), other.Silent > 0 && health.Explains(own.GetProblems(), known.ID):
		case other.Silent > 0:
			c.Faults = append(c.Faults, health.MemberSilent(known.ID, other.Silent))
		case other.Record.GetGrpcAddr() == "":
			c.Faults = append(c.Faults, health.MemberUnknown(known.ID))
		default:
			known.Status = &metasrvpb.StatusResponse{Leader: own.GetLeader(), NotReady: other.NotReady}
			if other.DiskFull {
				known.Status.DiskFull = fmt.Sprintf("the disk of member %s is full. Free some space there; no restart is needed", known.ID)
			}
		}
		c.Members = append(c.Members, known)
	}
	return c
}

// partialHealth returns what this member knows about the cluster if the evaluation has failed with
// err.
func (m *Monitor) partialHealth(ctx context.Context, err error) health.Cluster {
	if m.member.RequireLeader() == nil {
		c := m.clusterHealth(ctx)
		c.Faults = append(c.Faults, health.TotalsUnread(err))
		return c
	}
	own := m.Status(ctx)
	c := health.Cluster{Members: []health.Member{{ID: m.member.ID(), Status: own}}}
	switch {
	case own.GetLeader() != nil:
		c.Faults = append(c.Faults, health.TakingOver(own.GetLeader().GetId()))
	case health.OnlyTLSFails(own):
		c.Faults = append(c.Faults, health.TLSPreventsElection())
	case own.GetWaitsFor() != "":
		c.Faults = append(c.Faults, health.Waiting(m.member.ID(), own.GetWaitsFor()))
	default:
		c.Faults = append(c.Faults, health.NoLeader())
	}
	return c
}

// ServeHTTP responds with the health status as JSON. The status is 503 if the cluster is
// unavailable. A follower redirects to the metasrv leader.
func (h *healthCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := h.get()
	if err != nil && !errors.Is(err, errNotStarted) {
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
	var status health.Status
	switch {
	case err == nil:
		status = result.Status
	case errors.Is(err, errNotStarted):
		status = health.Status{State: health.Unavailable, Problems: []string{health.Starting().String()}}
	default:
		status = health.Evaluate(h.monitor.partialHealth(r.Context(), err))
	}
	w.Header().Set("Content-Type", "application/json")
	if status.State == health.Unavailable {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(status) // the caller may have gone away
}
