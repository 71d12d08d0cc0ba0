package auth

import (
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The roles of callers.
const (
	Admin    = metasrvpb.Role_ROLE_ADMIN
	Operator = metasrvpb.Role_ROLE_OPERATOR
	Frontend = metasrvpb.Role_ROLE_FRONTEND
	Datanode = metasrvpb.Role_ROLE_DATANODE
	Reader   = metasrvpb.Role_ROLE_READER
)

// roleNames lists all roles with their names, from the most to the least privileged.
var roleNames = []struct {
	role metasrvpb.Role
	name string
}{{Admin, "admin"}, {Operator, "operator"}, {Frontend, "frontend"}, {Datanode, "datanode"}, {Reader, "reader"}}

// NameOf returns the name of a role, such as "operator".
func NameOf(role metasrvpb.Role) string {
	for _, r := range roleNames {
		if r.role == role {
			return r.name
		}
	}
	return role.String()
}

// ParseRole returns the role with the given name, or ErrInvalidArgument.
func ParseRole(name string) (metasrvpb.Role, error) {
	var names []string
	for _, r := range roleNames {
		if r.name == name {
			return r.role, nil
		}
		names = append(names, r.name)
	}
	return 0, metasrv.InvalidArgument("role", "%q is not a role; there are %s", name, strings.Join(names, ", "))
}

// Roles is a set of roles, stored as a bit mask. It supports role numbers up to 7.
type Roles uint8

// roleSetOf returns the set of the given roles.
func roleSetOf(roles ...metasrvpb.Role) Roles {
	var set Roles
	for _, r := range roles {
		set |= 1 << r
	}
	return set
}

// Has reports whether s contains role.
func (s Roles) Has(role metasrvpb.Role) bool {
	return role > 0 && s&(1<<role) != 0
}

// String returns the names of the roles in s, such as "admin or operator".
func (s Roles) String() string {
	var names []string
	for _, r := range roleNames {
		if s.Has(r.role) {
			names = append(names, r.name)
		}
	}
	return strings.Join(names, " or ")
}

// ProofName returns the display name of an authentication method, such as "bootstrap token". It
// returns "" for PROOF_UNSPECIFIED.
func ProofName(p metasrvpb.Proof) string {
	switch p {
	case metasrvpb.Proof_PROOF_UNSPECIFIED:
		return ""
	case metasrvpb.Proof_PROOF_TOKEN:
		return "token"
	case metasrvpb.Proof_PROOF_CERTIFICATE:
		return "certificate"
	case metasrvpb.Proof_PROOF_BOOTSTRAP_TOKEN:
		return "bootstrap token"
	}
	return p.String()
}
