package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

// OnProbation describes the datanodes that flap, in one notice. It names a zone if all datanodes of
// that zone flap. left is the longest remaining probation. The findings must be about nodes in all.
func OnProbation(findings []nodehealth.Finding, all []Datanode, left time.Duration) Problem {
	flaps := map[metasrv.NodeID]bool{}
	for _, f := range findings {
		flaps[f.Node] = true
	}
	nodes := slices.DeleteFunc(slices.Clone(all), func(n Datanode) bool { return !flaps[n.ID] })
	zones := zonesWithin(all, flaps)
	first := findings[0]

	text := fmt.Sprintf("%s is flapping: %s", nameNodes(nodes), first.Evidence)
	advice := "Look at its network, and for pauses of its process or its machine"
	if len(nodes) > 1 {
		text = fmt.Sprintf("%s are flapping, such as node %d: %s", nameNodes(nodes), first.Node, first.Evidence)
		advice = "Look at the network that they share"
	}
	if len(zones) > 0 {
		text = fmt.Sprintf("zone %q is flapping: %s have failed repeatedly", zones[0], nameNodes(nodes))
		text += countOthers("The same holds for", len(zones)-1, "more zone")
		advice = "Look at the network between that zone and the others"
	}
	text += fmt.Sprintf(". A flapping datanode gets no region leaders, and writes wait for it only if a region needs its replica. "+
		"This probation ends after %s without an outage", max(left, time.Second).Round(time.Second))

	p := rowOf("flapping_node").problem("%s", text).
		Since(first.Since).
		suchAs(slices.Concat(subjects(subjectZone, zones), subjects(subjectNode, idsOf(nodes)))...).
		run(advice+". Then wait", cmdAwaitCatchUp)
	if len(nodes) == 1 {
		p = p.drain("If that can't be fixed, move its replicas away", first.Node)
	}
	return p
}

// zonesWithin returns the zones that have several datanodes, and only datanodes in ids, sorted.
func zonesWithin(all []Datanode, ids map[metasrv.NodeID]bool) []string {
	sizes := map[string]int{}
	for _, n := range all {
		sizes[n.Zone]++
	}
	for _, n := range all {
		if !ids[n.ID] || n.Zone == "" || sizes[n.Zone] == 1 {
			delete(sizes, n.Zone)
		}
	}
	return slices.Sorted(maps.Keys(sizes))
}

// LinksFlap describes links between datanodes that flap, while no single node is at fault.
func LinksFlap(links []nodehealth.Link) Problem {
	var texts []string
	for _, l := range links[:min(len(links), maxSubjects)] {
		texts = append(texts, fmt.Sprintf("from %s to node %d", l.From, l.To))
	}
	return rowOf("flapping_link").problem("links between datanodes are flapping: %s. "+
		"Writes wait for a follower behind such a link only if a region needs it", joinTruncated(texts)).
		Since(links[0].Since).
		suchAs(nodeSubject(links[0].From.Node), nodeSubject(links[0].To)).
		run("Look at the network between them, then wait", cmdAwaitCatchUp)
}
