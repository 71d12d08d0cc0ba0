package heartbeat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// metasrv never dials a datanode. So only the nodes can find out that the address of a datanode
// leads to another node, and they report that in their heartbeats.

const (
	// A report about a live datanode expires after liveReportTTL. A datanode that is down gets
	// fewer requests, so downReportTTL is longer.
	liveReportTTL, downReportTTL = 30 * time.Second, 10 * time.Minute
	// maxWrongAddresses limits the reports that count in one heartbeat, and maxWrongText the
	// characters of a refusal.
	maxWrongAddresses, maxWrongText = 16, 200
)

// WrongAddress is true if requests for a datanode reach another node.
type WrongAddress struct {
	Node metasrv.NodeID
	Addr string
	// Down is true if the datanode sends no heartbeats.
	Down bool
	// Caller is the node whose request was refused, and Refusal is the message that it got.
	Caller  metasrv.NodeID
	Refusal string

	at time.Time
}

// wrongAddresses has the latest report about each registered datanode.
type wrongAddresses struct {
	mu     sync.Mutex
	byNode map[metasrv.NodeID]WrongAddress
}

// noteWrongAddresses records the reports in a heartbeat of the node caller.
func (a *addressBook) noteWrongAddresses(v state.View, now time.Time, caller metasrv.NodeID, reports []*metasrvpb.WrongAddress) {
	w := &a.wrong
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byNode == nil {
		w.byNode = map[metasrv.NodeID]WrongAddress{}
	}
	for _, r := range reports[:min(len(reports), maxWrongAddresses)] {
		report := WrongAddress{Node: metasrv.NodeID(r.GetPeer().GetId()), Addr: r.GetPeer().GetAddr(), Caller: caller, Refusal: printable(r.GetError()), at: now}
		if a.isCurrent(v, report) {
			w.byNode[report.Node] = report
		}
	}
}

// isCurrent reports whether a report is about the current address and stream of its datanode. A
// report may be two intervals old when it arrives. So it can't be trusted just after the datanode
// has connected.
func (a *addressBook) isCurrent(v state.View, report WrongAddress) bool {
	if record, err := a.records.get(v, report.Node); err != nil || record.GetPeer().GetAddr() != report.Addr {
		return false
	}
	ns := a.nodes.get(report.Node)
	if ns == nil {
		return true
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return report.at.Sub(ns.arrivals.connected) > 2*a.cfg.initial.Interval
}

// WrongAddresses implements [Tracker.WrongAddresses].
func (a *addressBook) WrongAddresses(v state.View, now time.Time) (reports []WrongAddress) {
	w := &a.wrong
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, report := range w.byNode {
		report.Down = !a.liveness.isConnectedAndLive(id, now)
		ttl := liveReportTTL
		if report.Down {
			ttl = downReportTTL
		}
		if now.Sub(report.at) > ttl || !a.isCurrent(v, report) {
			delete(w.byNode, id)
			continue
		}
		reports = append(reports, report)
	}
	slices.SortFunc(reports, func(a, b WrongAddress) int { return cmp.Compare(a.Node, b.Node) })
	return reports
}

// printable returns the beginning of a node's text, without control characters.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, fmt.Sprintf("%.*s", maxWrongText, text))
}
