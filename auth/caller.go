package auth

import (
	"strconv"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Caller is the authenticated sender of a request.
type Caller struct {
	// Name is the name of the token or of the certificate.
	Name string
	Role metasrvpb.Role
	// Node restricts the caller to acting as this node. 0 means no restriction.
	Node metasrv.NodeID
	// Proof is the authentication method.
	Proof metasrvpb.Proof
	// Identity keeps the caller's identity stable across token rotations. It is the name of the
	// original token, or empty if the caller's token is not a replacement.
	Identity string
}

// String returns a human-readable text, such as "ann (operator)".
func (c Caller) String() string { return c.Name + " (" + NameOf(c.Role) + ")" }

// CheckPermission returns ErrPermissionDenied if the caller's role may not call method. The error
// message lists the permitted roles.
func (c Caller) CheckPermission(method string) error {
	allowed := AllowedRoles(method)
	switch {
	case allowed.Has(c.Role) || IsPublicMethod(method):
		return nil
	case allowed == 0:
		return metasrv.ErrPermissionDenied.With("no role may call %s", method)
	}
	return metasrv.ErrPermissionDenied.With("%s may not call %s, which needs the role %s", c, ShortName(method), allowed)
}

// ShortName returns the name of an RPC for display, such as Cluster/StartProcedure.
func ShortName(method string) string { return strings.TrimPrefix(method, "/metasrv.v1.") }

// CheckNodeIdentity returns ErrPermissionDenied if the caller may not act as the node identified in
// beat. A frontend may not register as a datanode, or vice versa.
//
// Set first for the first heartbeat of a stream. If that heartbeat has no NodeInfo, it counts as
// the registration of a datanode.
func (c Caller) CheckNodeIdentity(beat *metasrvpb.HeartbeatRequest, first bool) error {
	if beat.GetPeer() == nil { // a GreptimeDB handshake, which has no node id yet
		return nil
	}
	id := metasrv.NodeID(beat.GetPeer().GetId())
	if c.Node != 0 && c.Node != id {
		return metasrv.ErrPermissionDenied.With("%s may act only as node %d, not as node %d", c, c.Node, id)
	}
	if beat.GetNode() == nil && !first {
		return nil
	}
	return c.CheckNodeRole(beat.GetNode().GetRole(), "register node "+id.String())
}

// CheckNodeRole returns ErrPermissionDenied if the caller may not act as a node with the given
// role. The error names the action.
func (c Caller) CheckNodeRole(role metasrvpb.NodeRole, action string) error {
	as := Datanode
	if role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
		as = Frontend
	}
	if allowed := operatorRoles | roleSetOf(as); !allowed.Has(c.Role) {
		return metasrv.ErrPermissionDenied.With("%s may not %s as a %s, which needs the role %s", c, action, NameOf(as), allowed)
	}
	return nil
}

// FromCertificate builds a Caller from the common name, roles and node ids of a verified client
// certificate. A node id restricts a datanode to acting as that node.
//
// It returns false if roles is empty, and ErrUnauthenticated if the values are invalid or
// ambiguous.
func FromCertificate(commonName string, roles, nodes []string) (Caller, bool, error) {
	switch {
	case len(roles) == 0:
		return Caller{}, false, nil
	case len(roles) > 1:
		return Caller{}, false, invalidCertificateError(commonName, "names two roles")
	}
	role, err := ParseRole(roles[0])
	switch {
	case err != nil:
		return Caller{}, false, invalidCertificateError(commonName, "names the role %q, but clients have the role %s", roles[0], allRoles)
	case commonName == "":
		return Caller{}, false, invalidCertificateError(commonName, "has no common name")
	}
	c := Caller{Name: commonName, Role: role, Proof: metasrvpb.Proof_PROOF_CERTIFICATE}
	switch {
	case len(nodes) == 0:
		return c, true, nil
	case len(nodes) > 1:
		return Caller{}, false, invalidCertificateError(commonName, "names two nodes")
	case role != Datanode:
		return Caller{}, false, invalidCertificateError(commonName, "names a node, but its role is %s and not datanode", NameOf(role))
	}
	id, err := strconv.ParseUint(nodes[0], 10, 64)
	if err != nil || id == 0 {
		return Caller{}, false, invalidCertificateError(commonName, "names the node %q, but a node id is a number above 0", nodes[0])
	}
	c.Node = metasrv.NodeID(id)
	return c, true, nil
}

func invalidCertificateError(name, format string, args ...any) error {
	return metasrv.ErrUnauthenticated.With("the client certificate of %q "+format, append([]any{name}, args...)...)
}
