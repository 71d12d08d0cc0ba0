package auth

import (
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// publicRoles is the role set of methods that need no authentication. Only the bit for
// ROLE_UNSPECIFIED is set.
const publicRoles Roles = 1

var (
	operatorRoles = roleSetOf(Admin, Operator)
	allRoles      = roleSetOf(Admin, Operator, Frontend, Datanode, Reader)
)

// AllowedRoles returns the roles that may call method. The set is empty for an unknown method.
func AllowedRoles(method string) Roles {
	spec := rpcspec.Of(method)
	if spec.Public {
		return publicRoles
	}
	switch spec.Roles {
	case metasrvpb.MethodSpec_ROLES_ADMINS:
		return roleSetOf(Admin)
	case metasrvpb.MethodSpec_ROLES_OPERATORS:
		return operatorRoles
	case metasrvpb.MethodSpec_ROLES_FRONTENDS:
		return roleSetOf(Admin, Operator, Frontend)
	case metasrvpb.MethodSpec_ROLES_NODES:
		return roleSetOf(Admin, Operator, Frontend, Datanode)
	case metasrvpb.MethodSpec_ROLES_READERS:
		return allRoles
	default:
		return 0
	}
}

// IsPublicMethod reports whether method can be called without authentication, as health checks can.
func IsPublicMethod(method string) bool { return rpcspec.Of(method).Public }

// Methods returns the sorted names of all RPCs and HTTP paths.
func Methods() []string { return rpcspec.Methods() }

// AuditPolicy reports whether a permitted call of method by role is audited. Denied calls are
// always audited. bulk is true if the method may be called at a high rate.
func AuditPolicy(method string, role metasrvpb.Role) (audited, bulk bool) {
	switch rpcspec.Of(method).Audit {
	case metasrvpb.MethodSpec_AUDIT_ALWAYS:
		return true, false
	case metasrvpb.MethodSpec_AUDIT_OPERATORS:
		return role == Admin || role == Operator, true
	default:
		return false, false
	}
}
