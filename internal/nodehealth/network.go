package nodehealth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// linkFailureTime is how long pings must fail while both ends send heartbeats.
	linkFailureTime = 2 * time.Second
	// minWitnesses is the number of failed links that show which end is at fault.
	minWitnesses = 2
	// maxHoldTime limits how long a node's in-sync changes wait for a verdict.
	maxHoldTime = 8 * time.Second
)

// Caller is a datanode or a frontend.
type Caller struct {
	Node     metasrv.NodeID
	Frontend string
}

// String returns "node ID" or "frontend NAME".
func (c Caller) String() string {
	if c.Node == 0 {
		return "frontend " + c.Frontend
	}
	return fmt.Sprintf("node %d", c.Node)
}

// Link is a path on which pings have had no response since a given time.
type Link struct {
	From  Caller
	To    metasrv.NodeID
	Since time.Time
}

func byEnds(a, b Link) int {
	return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From.Node, b.From.Node), cmp.Compare(a.From.Frontend, b.From.Frontend))
}

// isPinged reports whether n should respond to pings.
func (r Reports) isPinged(n Node) bool { return r.isCurrent(n) && n.Report.GetPings() && !n.Stopping }

// silentLinks returns the links to running datanodes on which a ping has had no response.
func (r Reports) silentLinks() []Link {
	links := slices.Clone(r.FrontendLinks)
	for id, n := range r.Nodes {
		for _, p := range n.Report.GetUnreachablePeers() {
			if r.isPinged(n) {
				links = append(links, Link{Caller{Node: id}, metasrv.NodeID(p.GetNodeId()), n.ReportedAt.Add(-millis(p.GetDurationMs()))})
			}
		}
	}
	slices.SortFunc(links, byEnds)
	return slices.DeleteFunc(links, func(l Link) bool { return !r.isPinged(r.Nodes[l.To]) })
}

// hasFailed reports whether a link has been silent for too long, while both ends were running.
func (r Reports) hasFailed(l Link) bool {
	to := r.Nodes[l.To]
	silence := min(to.ReportedAt.Sub(l.Since), to.ReportedAt.Sub(to.UpSince))
	if l.From.Node == 0 { // a node that serves other frontends is not at fault
		return to.discount(min(silence, millis(to.Report.GetIdleMs()))) >= linkFailureTime
	}
	from := r.Nodes[l.From.Node]
	silence = min(silence, from.ReportedAt.Sub(l.Since), from.ReportedAt.Sub(from.UpSince))
	return min(to.discount(silence), from.discount(silence)) >= linkFailureTime
}

// networkSymptoms blames each failed link on the end with more silent links. It returns the nodes
// that are blamed for links with several parties, and the other failed links between datanodes.
func (r Reports) networkSymptoms(links []Link) (found []Finding, unexplained []Link) {
	degree := map[Caller]int{}
	for _, l := range links {
		degree[l.From]++
		degree[Caller{Node: l.To}]++
	}
	links = slices.DeleteFunc(links, func(l Link) bool { return !r.hasFailed(l) })
	callers, targets := map[metasrv.NodeID][]string{}, map[metasrv.NodeID][]string{}
	serves := map[metasrv.NodeID]bool{} // the nodes that got requests after a link to them had failed
	for _, l := range links {
		n := r.Nodes[l.To]
		serves[l.To] = serves[l.To] || n.ReportedAt.Sub(l.Since)-millis(n.Report.GetIdleMs()) > time.Second
		switch to := (Caller{Node: l.To}); {
		case degree[to] > degree[l.From]:
			callers[l.To] = append(callers[l.To], l.From.String())
		case degree[to] < degree[l.From] && l.From.Node != 0:
			targets[l.From.Node] = append(targets[l.From.Node], to.String())
		}
	}
	blamed := map[metasrv.NodeID]bool{}
	for id, n := range r.Nodes {
		f := Finding{Node: id}
		switch {
		case len(callers[id]) >= minWitnesses:
			f.Cause, f.Evidence = Unreachable, fmt.Sprintf("%s get no response at %s", joinNames(callers[id]), n.Addr)
			if serves[id] {
				f.Cause = CutOff
			}
		case len(targets[id]) >= minWitnesses:
			f.Cause, f.Evidence = CutOff, "it can't reach "+joinNames(targets[id])
		default:
			continue
		}
		found, blamed[id] = append(found, f), true
	}
	return found, slices.DeleteFunc(links, func(l Link) bool { return l.From.Node == 0 || blamed[l.From.Node] || blamed[l.To] })
}

// joinNames lists at least two names.
func joinNames(names []string) string {
	if len(names) > 3 {
		return fmt.Sprintf("%s, %s and %d more", names[0], names[1], len(names)-2)
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// newlyLostPeers returns the nodes to which a node has just lost its links, although their
// heartbeats are on time, and the longest silence. At the start of a term, the nodes that have not
// reported yet count too. It returns none unless they are enough to show that the node is cut off.
func (r Reports) newlyLostPeers(id metasrv.NodeID, v Verdict, termStart time.Time) (lost []metasrv.NodeID, longest time.Duration) {
	own := r.Nodes[id]
	isNew := false
	for _, p := range own.Report.GetUnreachablePeers() {
		peer := Party{Node: metasrv.NodeID(p.GetNodeId())}
		n, known := r.Nodes[peer.Node]
		onTime := r.isPinged(n) && r.Now.Sub(n.ReportedAt) <= r.Interval*7/5 || !known && r.Now.Sub(termStart) < r.maxAge()
		if onTime && !v.Of(peer).BlocksRequests() {
			lost = append(lost, peer.Node)
			longest = max(longest, millis(p.GetDurationMs()))
			silence := min(millis(p.GetDurationMs()), r.Now.Sub(own.UpSince))
			isNew = isNew || min(own.discount(silence), n.discount(silence)) < max(maxHoldTime, 3*r.maxAge())
		}
	}
	if len(lost) < minWitnesses || !isNew {
		return nil, 0
	}
	return lost, longest
}

// hold lets the in-sync changes of a node wait a little after its links to peers have recovered,
// because the node then withdraws them.
type hold struct {
	peers []metasrv.NodeID
	until time.Time
}

// lasts reports whether h is in effect. Peers that have not reported in this term are away
// themselves, so they hold nothing up.
func (r Reports) lasts(h hold) bool {
	witnesses := 0
	for _, peer := range h.peers {
		if _, known := r.Nodes[peer]; known {
			witnesses++
		}
	}
	return witnesses >= minWitnesses && r.Now.Before(h.until)
}
