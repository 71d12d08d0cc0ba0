package audit

import (
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	sourcePrefix  = "audit/source/"
	sequenceKey   = "seq/audit"
	firstSequence = 1
)

// Class is a category of audited calls with its own retention limit. Separate limits keep a flood
// of node calls or denied calls from evicting the calls of operators.
type Class int

// The classes of calls: by admins and operators, by nodes, and denied calls.
const (
	ClassOperator Class = iota
	ClassNode
	Refused
	// Classes is the number of classes.
	Classes
)

// ClassOf returns the class of a call.
func ClassOf(c *metasrvpb.AuditedCall) Class {
	switch {
	case c.Outcome == unauthenticated || c.Outcome == permissionDenied:
		return Refused
	case c.Role == metasrvpb.Role_ROLE_FRONTEND || c.Role == metasrvpb.Role_ROLE_DATANODE:
		return ClassNode
	}
	return ClassOperator
}

// auditKeyspace holds the key range and the retention limit for one Class of audited calls.
type auditKeyspace struct {
	prefix, endKey string
	// countKey is the key that stores the number of calls.
	countKey string
	maxCalls uint64
}

var auditKeyspaces = [Classes]auditKeyspace{
	ClassOperator: {"audit/people/", "audit/people0", "seq/audit-people", MaxOperatorCalls},
	ClassNode:     {"audit/nodes/", "audit/nodes0", "seq/audit-nodes", MaxNodeCalls},
	Refused:       {"audit/refused/", "audit/refused0", "seq/audit-refused", MaxDeniedCalls},
}

// key returns the state key of c. Identical denied calls share a key, so that they are merged. That
// key includes the connection's address, but not the client address reported by a forwarder.
func (s auditKeyspace) key(c *metasrvpb.AuditedCall) string {
	if s == auditKeyspaces[Refused] {
		sender, _, _ := strings.Cut(c.Address, " ")
		return s.prefix + strings.Join([]string{c.Outcome, c.Method, sender, c.Who}, "\x00")
	}
	return state.IDKey(s.prefix, c.Id)
}
