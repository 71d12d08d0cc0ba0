package client

import (
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// An address doesn't always lead to the same member. A host name may resolve to an old IP address,
// and a load balancer chooses a member for each connection. gRPC keeps a working connection
// forever. So the client replaces a connection that leads to a member which is of no use.

const (
	// wrongMemberAge is the minimum age at which a connection is replaced because another member
	// than expected responds on it. Such responses are valid, so there is no hurry.
	wrongMemberAge = time.Second
	// minRedialAge is the minimum age at which needsRedial replaces a connection. While followers
	// redirect to a failed leader, it prevents a new connection for each redirect.
	minRedialAge = 100 * time.Millisecond
)

// needsRedial reports whether a call's error means that its connection to addr should be replaced.
func (m *members) needsRedial(addr string, err error) bool {
	if Reason(err) == metasrv.ErrClusterMismatch.Reason {
		return true
	}
	v := classify(err)
	if v.action != followRedirect {
		return false
	}
	if v.leader == addr {
		return true
	}
	// This client can't reach the leader's address, and addr may be a load balancer.
	if !m.isSilent(v.leader) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.ids[addr]) == 0
}

// isSilent reports whether the last attempt at an address got no response.
func (m *members) isSilent(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, tried := m.health[addr]
	return tried && !c.responded
}

// isWrongMember reports whether a member has responded at the address of another member.
func (m *members) isWrongMember(addr, id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return id != "" && len(m.ids[addr]) > 0 && !slices.Contains(m.ids[addr], id)
}

// checkOrigin replaces the connection cc to addr if a response on it is from another cluster, or
// from a member with another address.
func (c *Client) checkOrigin(addr string, cc *grpc.ClientConn, h *metasrvpb.ResponseHeader) {
	own := c.identities.cluster()
	if own != 0 && h.GetClusterId() != 0 && h.GetClusterId() != own || c.members.isWrongMember(addr, h.GetMember()) {
		c.conns.retire(addr, cc, wrongMemberAge)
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
