package access

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Refresh rereads whether the cluster requires authentication, and caches the result for
// CheckServing. The cache keeps requests from contending with the state machine.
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

// CheckServing returns ErrNotReady if the cluster requires authentication but this member runs
// without --auth. The error makes clients fail over.
func (a *Authorizer) CheckServing() error {
	if a.authMissing.Load() {
		return a.errAuthMissing()
	}
	return nil
}

// CheckRead is like CheckServing, but reads the setting from v, which may be newer than the value
// cached by Refresh.
func (a *Authorizer) CheckRead(v state.View) error {
	if !a.enabled && auth.Required(v) {
		return a.errAuthMissing()
	}
	return nil
}

func (a *Authorizer) errAuthMissing() error {
	return metasrv.ErrNotReady.With("member %s %s", a.member.ID(), health.MsgAuthMissing)
}
