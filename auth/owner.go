package auth

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Owner returns the identity under which the caller owns lock holders.
func (c Caller) Owner() *storagepb.Owner {
	return &storagepb.Owner{Name: cmp.Or(c.Identity, c.Name), Role: c.Role, NodeId: uint64(c.Node), Token: c.Proof == metasrvpb.Proof_PROOF_TOKEN}
}

// Is reports whether the caller has the identity of an owner.
func (c Caller) Is(owner *storagepb.Owner) bool {
	return cmp.Or(c.Identity, c.Name) == owner.GetName() && c.Role == owner.GetRole() && uint64(c.Node) == owner.GetNodeId()
}

// sameScope reports whether the caller and an owner have tokens with the same role and node. They
// may be one client, whose token file has got a token with another name.
func (c Caller) sameScope(owner *storagepb.Owner) bool {
	return owner.GetToken() && c.Proof == metasrvpb.Proof_PROOF_TOKEN && c.Role == owner.GetRole() && uint64(c.Node) == owner.GetNodeId()
}

// Delegates reports whether owner is an admin or an operator. They may open a lock holder on behalf
// of a node, so any node may add claims to it. Only they renew it and release its locks.
func Delegates(owner *storagepb.Owner) bool { return operators.Has(owner.GetRole()) }

// MayRenew reports whether the caller may renew a holder of an owner.
func (c Caller) MayRenew(owner *storagepb.Owner) bool {
	return c.Is(owner) || operators.Has(c.Role) || c.sameScope(owner)
}

// MayUse reports whether the caller may close a holder of an owner, or change its claims. If the
// owner has no valid token left, tokens with the same role and node take its place.
func (c Caller) MayUse(v state.View, owner *storagepb.Owner, nowMs int64) bool {
	switch {
	case c.Is(owner), operators.Has(c.Role):
		return true
	case !c.sameScope(owner):
		return false
	}
	for t := range Tokens(v) {
		if callerOf(t).Is(owner) && !Expired(t, nowMs) {
			return false
		}
	}
	return true
}
