package server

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
	// healthPath is the HTTP path of the verdict on the cluster.
	healthPath = "/v1/health"
	// verdictTime limits the time to work out one verdict.
	verdictTime = 5 * time.Second
	// A verdict is cached for verdictAge, or for verdictCost times as long as it took to work out,
	// if that is longer, up to verdictAgeLimit. So frequent requests need little of a core, even if
	// there are a million regions.
	verdictAge      = time.Second
	verdictCost     = 20
	verdictAgeLimit = 15 * time.Second
)

// judge gives the verdict on the cluster for HTTP and for the metrics. Only the metasrv leader can
// judge the cluster.
type judge struct {
	services *services
	// ready reports whether the member has opened its node.
	ready func() bool

	// judging makes concurrent callers share the work for a verdict, and its error.
	judging singleflight.Group
	latest  atomic.Pointer[judgement]
}

// judgement is a verdict with the figures that the metrics show. It expires at the time until.
type judgement struct {
	health.Verdict
	figures figures
	// reported has the problems of the verdict that have a kind.
	reported []*metasrvpb.Problem
	until    time.Time
}

var errNotStarted = errors.New("the member is starting or stopping")

// get returns the verdict. It returns an error if this member isn't the metasrv leader.
func (j *judge) get() (*judgement, error) {
	if !j.ready() {
		return nil, errNotStarted
	}
	if err := j.services.member.RequireLeader(); err != nil {
		return nil, err
	}
	if latest := j.latest.Load(); latest != nil && time.Now().Before(latest.until) {
		return latest, nil
	}
	found, err, _ := j.judging.Do("", func() (any, error) { return j.judge() })
	if err != nil {
		return nil, err
	}
	return found.(*judgement), nil
}

// judge works out a new verdict.
func (j *judge) judge() (*judgement, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), verdictTime)
	defer cancel()
	figures, err := j.services.figures(ctx)
	if err != nil {
		return nil, err
	}
	cluster := j.services.clusterHealth(ctx)
	cluster.Stats = figures.stats
	if !cluster.Leader.GetLeaderReady() { // the term has just ended
		return nil, j.services.member.NotLeaderError()
	}
	found := &judgement{Verdict: health.Judge(cluster), figures: figures, reported: cluster.Reported()}
	found.until = time.Now().Add(min(verdictAgeLimit, max(verdictAge, verdictCost*time.Since(began))))
	j.latest.Store(found)
	return found, nil
}

// clusterHealth returns what the metasrv leader knows about the cluster, without the totals.
func (s *services) clusterHealth(ctx context.Context) health.Cluster {
	own := s.status(ctx)
	c := health.Cluster{Leader: own}
	for _, m := range s.member.Members() {
		known := health.Member{ID: m.Record.GetId(), Voter: m.Voter, NonVoter: !m.Voter}
		switch {
		case known.ID == s.member.ID():
			known.Status = own
		case health.KeepsEntries(own.GetProblems(), known.ID), m.Silent > 0 && health.Explains(own.GetProblems(), known.ID):
		case m.Silent > 0:
			c.Faults = append(c.Faults, health.MemberSilent(known.ID, m.Silent))
		case m.Record.GetGrpcAddr() == "":
			c.Faults = append(c.Faults, health.MemberUnknown(known.ID))
		default:
			known.Status = &metasrvpb.StatusResponse{Leader: own.GetLeader(), NotReady: m.NotReady}
			if m.DiskFull {
				known.Status.DiskFull = fmt.Sprintf("the disk of member %s is full. Free some space there; no restart is needed", known.ID)
			}
		}
		c.Members = append(c.Members, known)
	}
	return c
}

// unjudged returns what this member knows about the cluster if judge has failed with err.
func (s *services) unjudged(ctx context.Context, err error) health.Cluster {
	if s.member.RequireLeader() == nil {
		c := s.clusterHealth(ctx)
		c.Faults = append(c.Faults, health.TotalsUnread(err))
		return c
	}
	own := s.status(ctx)
	c := health.Cluster{Members: []health.Member{{ID: s.member.ID(), Status: own}}}
	switch {
	case own.GetLeader() != nil:
		c.Faults = append(c.Faults, health.TakingOver(own.GetLeader().GetId()))
	case health.OnlyTLSFails(own):
		c.Faults = append(c.Faults, health.TLSPreventsElection())
	case own.GetWaitsFor() != "":
		c.Faults = append(c.Faults, health.Waiting(s.member.ID(), own.GetWaitsFor()))
	default:
		c.Faults = append(c.Faults, health.NoLeader())
	}
	return c
}

// ServeHTTP responds with the verdict as JSON. The status is 503 if the cluster is unavailable. A
// follower redirects to the metasrv leader.
func (j *judge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	found, err := j.get()
	if err != nil && !errors.Is(err, errNotStarted) {
		leader, ok := j.services.member.Leader()
		if ok && leader.GetId() != j.services.member.ID() && leader.GetHttpAddr() != "" {
			scheme := "http://"
			if r.TLS != nil {
				scheme = "https://"
			}
			http.Redirect(w, r, scheme+leader.GetHttpAddr()+healthPath, http.StatusTemporaryRedirect)
			return
		}
	}
	var verdict health.Verdict
	switch {
	case err == nil:
		verdict = found.Verdict
	case errors.Is(err, errNotStarted):
		verdict = health.Verdict{State: health.Unavailable, Problems: []string{health.Starting().String()}}
	default:
		verdict = health.Judge(j.services.unjudged(r.Context(), err))
	}
	w.Header().Set("Content-Type", "application/json")
	if verdict.State == health.Unavailable {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(verdict) // the caller may have gone away
}
