package access

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Refresh reads from the state whether this member may serve clients. The result is cached, so that
// requests don't compete with commands for the state.
func (a *Authorizer) Refresh() {
	if a.enabled {
		return
	}
	var began bool
	a.member.Glance(func(v state.View) {
		required := auth.Required(v)
		began = !a.authMissing.Swap(required) && required
	})
	if began {
		a.member.Log().Error("this member serves no client, because the cluster requires authentication: restart it with --auth")
	}
}

// CheckServing returns ErrNotReady if this member may serve no client, so that clients fail over.
func (a *Authorizer) CheckServing() error {
	if a.authMissing.Load() {
		return a.errAuthMissing()
	}
	return nil
}

// CheckRead is CheckServing for a read, whose state may be newer than the cached result.
func (a *Authorizer) CheckRead(v state.View) error {
	if !a.enabled && auth.Required(v) {
		return a.errAuthMissing()
	}
	return nil
}

func (a *Authorizer) errAuthMissing() error {
	return metasrv.ErrNotReady.With("member %s %s", a.member.ID(), health.LacksAuth)
}
