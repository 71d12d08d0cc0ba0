package client

import (
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// This file replaces connections that lead to the wrong member. That happens when a host name
// resolved to an outdated IP address, or a load balancer picked the member. gRPC never drops a
// healthy connection, so the client must redial.

const (
	// wrongMemberRedialAge is the minimum age at which a connection to the wrong member is
	// replaced. Redialing is not urgent, because any member's responses are valid.
	wrongMemberRedialAge = time.Second
	// minRedialAge is how old a connection must be before an error can cause a redial. Without it,
	// every redirect to a failed leader would open a new connection.
	minRedialAge = 100 * time.Millisecond
)

// needsRedial reports whether a call's error means that its connection to addr should be replaced.
func (m *memberTracker) needsRedial(addr string, err error) bool {
	if Reason(err) == metasrv.ErrClusterMismatch.Reason {
		return true
	}
	v := classifyError(err)
	if v.action != followRedirect {
		return false
	}
	if v.leader == addr {
		return true
	}
	// An address that no member advertises may be a load balancer. If the leader can't be reached
	// directly, redial such an address, because a new connection may be routed to the leader.
	if !m.isUnresponsive(v.leader) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.idsByAddr[addr]) == 0
}

// isUnresponsive reports whether the last attempt to reach addr got no response.
func (m *memberTracker) isUnresponsive(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, tried := m.health[addr]
	return tried && !c.responded
}

// isWrongMember reports whether the member list assigns addr to a member other than id.
func (m *memberTracker) isWrongMember(addr, id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return id != "" && len(m.idsByAddr[addr]) > 0 && !slices.Contains(m.idsByAddr[addr], id)
}

// redialIfMisrouted replaces the connection cc if the response header h comes from another cluster,
// or from a member other than the one listed for addr.
func (c *Client) redialIfMisrouted(addr string, cc *grpc.ClientConn, h *metasrvpb.ResponseHeader) {
	own := c.identities.clusterID()
	if own != 0 && h.GetClusterId() != 0 && h.GetClusterId() != own || c.members.isWrongMember(addr, h.GetMember()) {
		c.conns.retireConn(addr, cc, wrongMemberRedialAge)
	}
}

// responseHeader returns the header of a response, or nil if it has none.
func responseHeader(response any) *metasrvpb.ResponseHeader {
	if r, ok := response.(interface {
		GetHeader() *metasrvpb.ResponseHeader
	}); ok {
		return r.GetHeader()
	}
	return nil
}
