package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// An overload is diagnosed after recentOverloadWindows load windows, and justifies a split after
// lastingOverloadWindows.
const recentOverloadWindows, lastingOverloadWindows = 3, 6

// trackOverloads sets the Overload stage of each node. An overload begins above
// balance.OverloadedUtilisation, and ends when the node is not hot.
func (b *balancer) trackOverloads(m *roundState) {
	for i := range m.nodes {
		n := &m.nodes[i]
		p := b.availability[metasrv.NodeID(n.ID)]
		above := n.Utilisation > balance.OverloadedUtilisation
		switch lasted := m.now.Sub(p.overloadedSince); {
		case !n.Hot() || m.Basis == usage.Assumed || lasted < 0:
			p.overloadedSince = time.Time{}
		case p.overloadedSince.IsZero():
			if above {
				p.overloadedSince = m.now
			}
		case lasted >= lastingOverloadWindows*b.window && above && n.Recent > balance.OverloadedUtilisation:
			n.Overload = balance.LastingOverload
		case lasted >= recentOverloadWindows*b.window:
			n.Overload = balance.RecentOverload
		}
	}
}
