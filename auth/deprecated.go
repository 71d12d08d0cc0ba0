package auth

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// Check returns ErrPermissionDenied if the caller may not call method.
//
// Deprecated: Use CheckPermission.
func (c Caller) Check(method string) error { return c.CheckPermission(method) }

// ActsAs returns ErrPermissionDenied if the caller may not act as the node identified in beat.
//
// Deprecated: Use CheckNodeIdentity.
func (c Caller) ActsAs(beat *metasrvpb.HeartbeatRequest, first bool) error {
	return c.CheckNodeIdentity(beat, first)
}

// MayCall returns the roles that may call method.
//
// Deprecated: Use AllowedRoles.
func MayCall(method string) Roles { return AllowedRoles(method) }

// Open reports whether method can be called without authentication.
//
// Deprecated: Use IsPublicMethod.
func Open(method string) bool { return IsPublicMethod(method) }

// Audits reports whether a permitted call of method by role is audited.
//
// Deprecated: Use AuditPolicy.
func Audits(method string, role metasrvpb.Role) (audited, bulk bool) {
	return AuditPolicy(method, role)
}
