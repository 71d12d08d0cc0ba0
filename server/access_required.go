package server

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// RequireAuth stores whether the cluster requires authentication. Only a metasrv leader with --auth
// turns that on. So an admin has a working credential, and at least one member serves.
func (s authService) RequireAuth(ctx context.Context, req *metasrvpb.RequireAuthRequest) (*metasrvpb.RequireAuthResponse, error) {
	switch {
	case req.Required == nil:
		return nil, metasrv.InvalidArgument("required", "is missing")
	case req.GetRequired() && !s.gate.authenticates:
		return nil, metasrv.ErrAuthDisabled.With("the metasrv leader %s runs without --auth, so it can't know that an admin asks; restart it with --auth first", s.member.ID())
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_REQUIRE_AUTH, &storagepb.RequireAuth{Required: req.GetRequired()}, &storagepb.RequireAuth{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.RequireAuthResponse{Header: h}, nil
}

// refresh reads from the state whether this member may serve clients. The result is cached, so that
// requests don't compete with commands for the state.
func (g *gate) refresh() {
	if g.authenticates {
		return
	}
	var began bool
	g.services.member.Glance(func(v state.View) {
		required := auth.Required(v)
		began = !g.authMissing.Swap(required) && required
	})
	if began {
		g.services.member.Log().Error("this member serves no client, because the cluster requires authentication: restart it with --auth")
	}
}

// checkServing returns ErrNotReady if this member may serve no client, so that clients fail over.
func (g *gate) checkServing() error {
	if g.authMissing.Load() {
		return g.errAuthMissing()
	}
	return nil
}

// checkView is checkServing for a read, whose state may be newer than the cached result.
func (g *gate) checkView(v state.View) error {
	if !g.authenticates && auth.Required(v) {
		return g.errAuthMissing()
	}
	return nil
}

func (g *gate) errAuthMissing() error {
	return metasrv.ErrNotReady.With("member %s %s", g.services.member.ID(), health.LacksAuth)
}

// stepDown takes the place of the duties on a metasrv leader that may serve no client. It gets
// no heartbeats, so the duties would take all nodes for failed. It hands the leadership over to a
// voter with --auth, and returns when ctx ends.
func (s *services) stepDown(ctx context.Context) {
	for ok := true; ok; ok = control.Pause(ctx, time.Second) {
		for _, m := range s.member.Members() {
			if m.Leader || !m.Voter || m.Silent > 0 || !s.member.ReportOf(ctx, m).GetSecurity().GetAuth() || ctx.Err() != nil {
				continue
			}
			s.member.Log().Warn("this member hands the metasrv leadership over, because it runs without --auth", "to", m.Record.GetId())
			s.member.TryTransfer(ctx, s.member.Log(), m.Record.GetId())
		}
	}
}
