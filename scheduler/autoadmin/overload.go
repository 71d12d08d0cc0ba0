package autoadmin

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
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
			p.overloadedSince, p.overload = time.Time{}, health.Overload{}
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

// currentOverloads returns the nodes that stay overloaded, the busiest first. blockReason is why no
// load is balanced in this round, or "".
func (b *balancer) currentOverloads(m *roundState, blockReason string) (all []health.Overload) {
	for _, n := range m.nodes {
		utilisation := max(n.Utilisation, n.Recent)
		if n.Overload == balance.NoOverload || utilisation <= balance.OverloadedUtilisation {
			continue
		}
		o := b.availability[metasrv.NodeID(n.ID)].overload
		switch {
		case m.PauseReason(m.now) != "":
			o = health.Overload{Cause: health.OverloadPaused}
		case blockReason != "":
			o = health.Overload{Cause: health.OverloadHalted, Detail: blockReason}
		}
		o.Node, o.Utilisation = metasrv.NodeID(n.ID), utilisation
		all = append(all, o)
	}
	slices.SortStableFunc(all, func(a, b health.Overload) int { return cmp.Compare(b.Utilisation, a.Utilisation) })
	return all
}

// maxOverloadNotices is the number of overloaded nodes that the status names.
const maxOverloadNotices = 5

// overloadNotices describes the busiest of the overloaded nodes. The last notice counts the rest.
func (b *balancer) overloadNotices(all []health.Overload) (notices []health.Problem) {
	for i, o := range all[:min(len(all), maxOverloadNotices)] {
		unlisted := 0
		if i == maxOverloadNotices-1 {
			unlisted = len(all) - maxOverloadNotices
		}
		notices = append(notices, health.NodeOverloaded(o, unlisted).Since(b.availability[o.Node].overloadedSince))
	}
	return notices
}

// OverloadNotices describes the datanodes that stay overloaded, with causes and next steps.
func (l *Loop) OverloadNotices() []health.Problem {
	if f := l.lastStatus.Load(); f != nil {
		return f.overloads
	}
	return nil
}

// OverloadReason returns what the status says about a node that can't be relieved. It returns ""
// if the node is not overloaded, is being relieved, or could be relieved by a change now.
func (o *SimulatedLoop) OverloadReason(node metasrv.NodeID) string {
	for _, overload := range o.overloads {
		if overload.Node == node && overload.IsBlocked() {
			return health.NodeOverloaded(overload, 0).String()
		}
	}
	return ""
}
