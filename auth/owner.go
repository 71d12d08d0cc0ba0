package auth

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AsLockOwner returns the caller's identity in the form that is stored with its lock holders
// (sessions).
func (c Caller) AsLockOwner() *storagepb.Owner {
	return &storagepb.Owner{Name: cmp.Or(c.Identity, c.Name), Role: c.Role, NodeId: uint64(c.Node), Token: c.Proof == metasrvpb.Proof_PROOF_TOKEN}
}

// IsOwner reports whether the caller has the same identity, role and node as owner.
func (c Caller) IsOwner(owner *storagepb.Owner) bool {
	return cmp.Or(c.Identity, c.Name) == owner.GetName() && c.Role == owner.GetRole() && uint64(c.Node) == owner.GetNodeId()
}

// hasSameTokenScope reports whether the caller and owner both use tokens, with the same role and
// node. If so, they may be the same client after a rotation to a differently named token.
func (c Caller) hasSameTokenScope(owner *storagepb.Owner) bool {
	return owner.GetToken() && c.Proof == metasrvpb.Proof_PROOF_TOKEN && c.Role == owner.GetRole() && uint64(c.Node) == owner.GetNodeId()
}

// CanDelegateHolder reports whether owner is an admin or an operator. These roles may open a lock
// holder (session) on behalf of a node, so any node may request locks with that holder. Only admins
// and operators may renew the holder and release its locks.
func CanDelegateHolder(owner *storagepb.Owner) bool { return operatorRoles.Has(owner.GetRole()) }

// MayRenewHolder reports whether the caller may renew a lock holder (session) that belongs to
// owner.
func (c Caller) MayRenewHolder(owner *storagepb.Owner) bool {
	return c.IsOwner(owner) || operatorRoles.Has(c.Role) || c.hasSameTokenScope(owner)
}

// MayUseHolder reports whether the caller may close owner's lock holder (session), or acquire and
// release locks with it. To support token rotation, any token with the same role and node is
// accepted once owner has no valid token left.
func (c Caller) MayUseHolder(v state.View, owner *storagepb.Owner, nowMs int64) bool {
	switch {
	case c.IsOwner(owner), operatorRoles.Has(c.Role):
		return true
	case !c.hasSameTokenScope(owner):
		return false
	}
	for t := range Tokens(v) {
		if callerOf(t).IsOwner(owner) && !Expired(t, nowMs) {
			return false
		}
	}
	return true
}
