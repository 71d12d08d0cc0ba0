package server

import (
	"sync/atomic"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// validateAutopilot checks the settings of raftfsm.Autopilot.
func (c *Config) validateAutopilot() error {
	switch a := c.Autopilot; {
	case a.ExpectedMembers != 0 && a.ExpectedMembers < raftfsm.MinExpectedMembers:
		return flagError("expected-members", "is %d, but must be at least %d, or 0 to remove no member", a.ExpectedMembers, raftfsm.MinExpectedMembers)
	case a.ExpectedMembers != 0 && a.DeadMemberTimeout < c.Timing.Election:
		return flagError("dead-member-timeout", "is %v, but must be at least the election timeout, %v", a.DeadMemberTimeout, c.Timing.Election)
	}
	return nil
}

// readinessProbe returns the checks of /readyz. A member that joins by itself passes them only when
// its replacement is complete, because a platform then stops the next machine. Call it before the
// data folder is opened.
func (s *Server) readinessProbe() func() []monitor.CheckResult {
	var isJoining atomic.Bool
	isJoining.Store(s.cfg.Autopilot.ExpectedMembers > 0 && s.cfg.InitialClusterState == raftfsm.ClusterAuto && !raftfsm.HasMember(s.cfg.DataDir))
	return func() []monitor.CheckResult {
		checks := s.monitor.Readiness()
		if !isJoining.Load() || !monitor.AllPassed(checks) {
			return checks
		}
		if err := s.cfg.Autopilot.CheckReplacement(s.member.Members(), s.member.ID()); err != nil {
			return append(checks, monitor.CheckResult{Name: "members", Err: err})
		}
		isJoining.Store(false)
		return checks
	}
}
