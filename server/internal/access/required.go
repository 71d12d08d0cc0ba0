package access

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RefreshAuthRequirement rereads whether the cluster requires authentication, and caches the result
// for CheckAuthRequirement. The cache keeps requests from contending with the state machine.
func (a *Authorizer) RefreshAuthRequirement() {
	if a.enabled {
		return
	}
	var began bool
	a.member.Glance(func(v state.View) {
		required := auth.IsRequired(v)
		began = !a.authMissing.Swap(required) && required
	})
	if began {
		a.member.Log().Error("this member serves no client, because the cluster requires authentication: restart it with --auth")
	}
}

// CheckAuthRequirement returns ErrNotReady if the cluster requires authentication but this member
// runs without --auth. The error makes clients fail over.
func (a *Authorizer) CheckAuthRequirement() error {
	if a.authMissing.Load() {
		return a.authMissingError()
	}
	return nil
}

// CheckAuthRequirementAt is like CheckAuthRequirement, but reads the setting from v, which may be
// newer than the value cached by RefreshAuthRequirement.
func (a *Authorizer) CheckAuthRequirementAt(v state.View) error {
	if !a.enabled && auth.IsRequired(v) {
		return a.authMissingError()
	}
	return nil
}

func (a *Authorizer) authMissingError() error {
	return metasrv.ErrNotReady.With("member %s %s", a.member.ID(), health.MsgAuthMissing)
}
