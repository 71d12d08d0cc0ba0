package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/raftfsm"
)

// live returns the checks for /livez. If one fails, the process must be restarted.
func (s *Server) live() []check {
	return []check{{"process", s.failure()}}
}

// failure returns the error that stopped the node, or nil while the node runs.
func (s *Server) failure() error {
	if !s.ready.Load() {
		return nil
	}
	select {
	case <-s.services.member.Done():
		return s.services.member.Err()
	default:
		return nil
	}
}

// readiness returns the checks for /readyz. If one fails, clients should use another member.
func (s *Server) readiness() []check {
	if !s.ready.Load() {
		return []check{{"node", errNotStarted}}
	}
	status := s.services.member.Status()
	age, known := s.services.member.Age()
	_, leads := s.services.member.Leadership()
	checks := []check{{"node", s.failure()}, {name: "state"}, {name: "leader"}, {"disk", checkDisk(status, leads)}}
	if known && age > maxBehind {
		checks[1].err = fmt.Errorf("its state was last known to be complete %s ago: it does not keep up with the metasrv leader, or does not reach it",
			age.Round(time.Second))
	}
	if status.ClusterID == 0 {
		checks[1].err = errors.New("no entry of the cluster's log has been applied since this member started: that waits for a metasrv leader, " +
			"which a majority of the members elects")
	}
	if status.Waiting != "" {
		checks[1].err = errors.New("the member waits for " + status.Waiting)
	}
	if status.ClusterID != 0 && !status.CaughtUp && !leads {
		checks[1].err = fmt.Errorf("has applied %d entries of the log, and is still behind what the metasrv leader had at the start", status.AppliedIndex)
	}
	if status.Conflict != nil {
		checks[1].err = status.Conflict
	}
	switch _, ok := s.services.member.Leader(); {
	case ok:
	case status.Waiting != "":
		checks[2].err = errors.New("no metasrv leader is known yet: the member waits for " + status.Waiting)
	default:
		checks[2].err = fmt.Errorf("no metasrv leader is known (raft is %s in term %d); a majority of the members must reach each other",
			status.State, status.Term)
	}
	if err := s.services.gate.CheckServing(); err != nil {
		checks = append(checks, check{"auth", err})
	}
	return checks
}

// maxBehind is the largest age of the state at which a member is ready for clients.
const maxBehind = 10 * time.Second

// checkDisk returns an error if the member can't follow the metasrv leader because its disk is
// full. The metasrv leader itself passes the check. It would have handed over if another member
// could lead, so no member answers reads better.
func checkDisk(status raftfsm.Status, leads bool) error {
	// DiskOut and DiskFull are read one after the other. If the disk has just got free space,
	// DiskFull is nil.
	if !status.DiskOut || status.DiskFull == nil || leads {
		return nil
	}
	return fmt.Errorf("this member can't follow the metasrv leader: %w", status.DiskFull)
}

// usable reports whether this member, or the metasrv leader that it names, answers clients.
func (s *Server) usable() bool {
	if !passed(s.readiness()) {
		return false
	}
	record, ok := s.services.member.Leader()
	if ok && record.GetId() == s.cfg.NodeID {
		return s.services.member.RequireLeader() == nil
	}
	return ok && record.GetGrpcAddr() != ""
}

// watchHealth keeps the gRPC health service and the announcer up to date until ctx ends.
func (s *Server) watchHealth(ctx context.Context) error {
	ticker := time.NewTicker(healthPeriod)
	defer ticker.Stop()
	for {
		s.services.gate.Refresh()
		s.services.member.AnnounceMembers()
		s.health.SetServingStatus("", serves(passed(s.readiness())))
		s.health.SetServingStatus(leaderService, serves(s.services.member.RequireLeader() == nil))
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

func passed(checks []check) bool { return failures(checks) == "" }

// failures returns the errors of the checks that fail, or "" if all pass.
func failures(checks []check) string {
	var failed []string
	for _, c := range checks {
		if c.err != nil {
			failed = append(failed, c.err.Error())
		}
	}
	return strings.Join(failed, "; ")
}

func serves(ok bool) healthpb.HealthCheckResponse_ServingStatus {
	if ok {
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}
