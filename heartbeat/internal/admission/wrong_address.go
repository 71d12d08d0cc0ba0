package admission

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

// Limits for wrong-address reports. metasrv never dials datanodes, so it relies on nodes to report
// when a datanode's address reaches a different node.

const (
	// wrongAddressLiveTTL and wrongAddressDownTTL are the lifetimes of a wrong-address report about
	// a live and a down datanode. The second is longer, because a down node gets fewer requests
	// that would renew the report.
	wrongAddressLiveTTL, wrongAddressDownTTL = 30 * time.Second, 10 * time.Minute
	// maxWrongAddresses limits the wrong-address reports accepted per heartbeat.
	// maxAddressErrorChars limits the length of their error messages, in characters.
	maxWrongAddresses, maxAddressErrorChars = 16, 200
)

// WrongAddress is a report that requests sent to a datanode's address reach a different node.
type WrongAddress struct {
	Node metasrv.NodeID
	Addr string
	// Down is true if the datanode sends no heartbeats.
	Down bool
	// Caller is the node whose request was refused, and Refusal is the message that it got.
	Caller  metasrv.NodeID
	Refusal string

	reportedAt time.Time
}

// wrongAddresses holds the latest WrongAddress report for each datanode.
type wrongAddresses struct {
	mu     sync.Mutex
	byNode map[metasrv.NodeID]WrongAddress
}

// RecordWrongAddresses stores the wrong-address reports from one of caller's heartbeats.
func (a *AddressBook) RecordWrongAddresses(v state.View, now time.Time, caller metasrv.NodeID, reports []*metasrvpb.WrongAddress) {
	w := &a.wrongAddrs
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byNode == nil {
		w.byNode = map[metasrv.NodeID]WrongAddress{}
	}
	for _, r := range reports[:min(len(reports), maxWrongAddresses)] {
		report := WrongAddress{Node: metasrv.NodeID(r.GetPeer().GetId()), Addr: r.GetPeer().GetAddr(), Caller: caller, Refusal: sanitizeMessage(r.GetError()), reportedAt: now}
		if a.isReportCurrent(v, report) {
			w.byNode[report.Node] = report
		}
	}
}

// isReportCurrent reports whether the wrong-address report applies to the datanode's current
// address and stream. A report that arrives within two heartbeat intervals after the datanode
// connected doesn't count, because it may describe an earlier failure.
func (a *AddressBook) isReportCurrent(v state.View, report WrongAddress) bool {
	if record, err := a.records.Get(v, report.Node); err != nil || record.GetPeer().GetAddr() != report.Addr {
		return false
	}
	ns := a.nodes.Get(report.Node)
	if ns == nil {
		return true
	}
	ns.Lock()
	defer ns.Unlock()
	return report.reportedAt.Sub(ns.Arrivals.ConnectedAt) > 2*a.cfg.Get().Interval
}

// WrongAddresses implements heartbeat.Tracker.WrongAddresses.
func (a *AddressBook) WrongAddresses(v state.View, now time.Time) (reports []WrongAddress) {
	w := &a.wrongAddrs
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, report := range w.byNode {
		report.Down = !a.nodes.IsConnectedAndLive(id, now)
		ttl := wrongAddressLiveTTL
		if report.Down {
			ttl = wrongAddressDownTTL
		}
		if now.Sub(report.reportedAt) > ttl || !a.isReportCurrent(v, report) {
			delete(w.byNode, id)
			continue
		}
		reports = append(reports, report)
	}
	slices.SortFunc(reports, func(a, b WrongAddress) int { return cmp.Compare(a.Node, b.Node) })
	return reports
}

// sanitizeMessage truncates text to maxAddressErrorChars characters, and replaces unprintable
// characters with spaces.
func sanitizeMessage(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, fmt.Sprintf("%.*s", maxAddressErrorChars, text))
}
