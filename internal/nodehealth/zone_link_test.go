package nodehealth

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// newZonedFleet returns a fleet with one node for each letter of zones.
func newZonedFleet(zones string) *fleet {
	f := newFleet(metasrv.NodeID(len(zones)))
	for id, n := range f.nodes {
		n.Zone = zones[id-1 : id]
	}
	return f
}

// sever lets each node report the neighbours for which isCut is true, in either order.
func (f *fleet) sever(isCut func(a, b metasrv.NodeID) bool) {
	for id, n := range f.nodes {
		n.Report.UnreachablePeers = nil
		for _, p := range f.Advice(id).GetPingPeers() {
			if peer := metasrv.NodeID(p.GetId()); isCut(id, peer) || isCut(peer, id) {
				n.Report.UnreachablePeers = append(n.Report.UnreachablePeers, &metasrvpb.UnreachablePeer{NodeId: p.GetId(), DurationMs: 5000})
			}
		}
	}
}

// severZones cuts pairs of zones, such as "ab", and repairs all other links.
func (f *fleet) severZones(pairs ...string) {
	f.sever(func(a, b metasrv.NodeID) bool { return slices.Contains(pairs, f.nodes[a].Zone+f.nodes[b].Zone) })
}

func (f *fleet) failedZoneLinks() (text string) {
	for _, l := range f.Verdict().FailedZoneLinks {
		text += fmt.Sprint(l.Zones)
	}
	return text
}

func TestFailedZoneLinkBlamesNoNode(t *testing.T) {
	for _, zones := range []string{"abc", "abcabc", "abcb", "aaaabbbbcccc", "aaabbbcccddd", strings.Repeat("abc", 1000)} {
		f := newZonedFleet(zones)
		f.severZones("ab")
		for _, name := range []string{"f1", "f2"} {
			lost := []*metasrvpb.UnreachablePeer{{NodeId: 1, DurationMs: 5000}}
			f.frontends = append(f.frontends, &metasrvpb.ReportFailuresRequest{Frontend: name, UnreachablePeers: lost})
		}
		f.run(5)
		if got := f.failedZoneLinks(); got != "[a b]" {
			t.Errorf("%.12s: the failed links between zones are %q", zones, got)
		}
		if v := f.Verdict(); len(v.Findings)+len(v.FailedLinks) > 0 {
			t.Errorf("%.12s: the verdict has %v and %v", zones, v.Findings, v.FailedLinks)
		}
	}
}

func TestOtherFaultsAreNoFailedZoneLink(t *testing.T) {
	for name, test := range map[string]struct {
		zones string
		isCut func(a, b metasrv.NodeID) bool
	}{
		"the only node of a zone is cut off": {"abc", func(a, _ metasrv.NodeID) bool { return a == 1 }},
		"one node is cut off":                {"abcabc", func(a, _ metasrv.NodeID) bool { return a == 1 }},
		"one node has lost a zone":           {"abcabc", func(a, b metasrv.NodeID) bool { return a == 1 && b%3 == 2 }},
		"one link fails":                     {"abcabc", func(a, b metasrv.NodeID) bool { return a == 1 && b == 2 }},
		"a zone is cut off":                  {"abcabc", func(a, b metasrv.NodeID) bool { return a%3 == 1 && b%3 != 1 }},
		"one of four zones is cut off":       {"aaabbbcccddd", func(a, b metasrv.NodeID) bool { return a <= 3 && b > 3 }},
		"a rack at the end of a zone":        {"aaaabbbbcccc", func(a, b metasrv.NodeID) bool { return (a == 3 || a == 4) && b != 3 && b != 4 }},
		"there is no third zone":             {"abab", func(a, b metasrv.NodeID) bool { return a%2 != b%2 }},
	} {
		f := newZonedFleet(test.zones)
		f.sever(test.isCut)
		f.run(10)
		if got := f.failedZoneLinks(); got != "" {
			t.Errorf("%s: the failed links between zones are %s", name, got)
		}
	}
}

func TestFailedZoneLinkOutlastsTheThirdZone(t *testing.T) {
	f := newZonedFleet("abc")
	f.severZones("ab")
	f.run(5)
	delete(f.nodes, 3)
	f.run(20)
	if got := f.failedZoneLinks(); got != "[a b]" {
		t.Errorf("the failed links between zones are %q", got)
	}
}

func TestZonesAreAvoidedForATimeAfterTheRepair(t *testing.T) {
	f := newZonedFleet("abcabc")
	f.severZones("ab")
	f.run(5)
	f.severZones()
	f.run(10)
	if f.Verdict().IsAtFailedZoneLink(1) {
		t.Error("the link still counts as failed")
	}
	if !f.Verdict().AvoidsZoneOf(1) {
		t.Error("zone a has no probation")
	}
	f.run(30)
	if f.Verdict().AvoidsZoneOf(1) {
		t.Error("the probation doesn't end")
	}
}
