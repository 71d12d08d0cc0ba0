package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/plural"
)

var kindOfCause = map[nodehealth.Cause]string{
	nodehealth.StorageFails: "storage_fails", nodehealth.StorageHangs: "storage_hangs", nodehealth.StorageSlow: "storage_slow",
	nodehealth.CrashLoop: "node_crash_loop", nodehealth.Unreachable: "node_unreachable", nodehealth.CutOff: "node_cut_off",
	nodehealth.StoreUnreachable: "store_unreachable", nodehealth.AbandonedQuery: "blocking_query", nodehealth.SlowQuery: "blocking_query",
}

// CannotServe describes a datanode or a replica that can't serve although heartbeats arrive. others
// have the same cause. isLastCopy is true for a replica without an in-sync peer.
func CannotServe(f nodehealth.Finding, others []nodehealth.Finding, isLastCopy bool) Problem {
	p := rowOf(kindOfCause[f.Cause]).problem("%s", f).Since(f.Since).suchAs(nodeSubject(f.Node))
	if f.Replica != 0 {
		p = p.suchAs(regionSubject(f.Region))
	}
	var names []string
	for _, other := range others[:min(len(others), maxSubjects)] {
		name := fmt.Sprintf("node %d", other.Node)
		if other.Replica != 0 {
			name = fmt.Sprintf("region %s on %s", other.Region, name)
		}
		if names = append(names, name); !slices.Contains(p.subjects, nodeSubject(other.Node)) {
			p = p.suchAs(nodeSubject(other.Node))
		}
	}
	if len(names) > 0 {
		p.description += ". Also affected: " + joinTruncated(names)
	}
	return p.withFixOf(f, isLastCopy)
}

func (p Problem) withFixOf(f nodehealth.Finding, isLastCopy bool) Problem {
	switch f.Cause {
	case nodehealth.StoreUnreachable:
		if !f.Suspect {
			return p.advise("metasrv moves nothing until other datanodes show that the store works").
				run("Look at the store, and at the network and the credentials of this datanode. Then wait", cmdAwaitCatchUp)
		}
		p = p.advise("Other datanodes reach the store, and take over. Look at the network and the credentials of this one")
	case nodehealth.Unreachable:
		p = p.advise("Look at the firewalls in front of that port, and at the address that the node advertises")
	case nodehealth.CutOff:
		p = p.advise("Look at the firewall rules, the DNS and the certificates of that node")
	case nodehealth.CrashLoop:
		p = p.advise("Look at its log and its memory limit")
	default:
		p = p.advise("Look at its disk and its mounts, and keep its data")
	}
	switch {
	case isLastCopy:
		return p.run("No other replica has all rows, so repair these files, then wait", cmdAwaitCatchUp)
	case !f.Suspect:
		return p.run("metasrv moves nothing, because too many datanodes are affected. Look for a common cause, then wait", cmdAwaitElection).
			drain("To move its replicas anyway", f.Node)
	case f.Replica != 0 && f.Cause == nodehealth.StorageHangs:
		return p.run(fmt.Sprintf("If the call doesn't return, kill node %d and start it again. Then wait", f.Node), cmdAwaitCatchUp)
	case f.Replica != 0:
		return p.move("To rebuild the replica elsewhere now", Move{f.Region, f.Node}).
			run("Or have it rebuilt in new files on the same datanode", fmt.Sprintf("metactl region remove-replica %s --node %d", f.Region, f.Node))
	}
	return p.drain("If that can't be fixed, move its replicas away", f.Node)
}

// QueryBlocksWrites describes n replicas that apply no writes until a query ends. f is one of them.
// leads is true if they lead their regions, whose requests then wait. isPaused is true while
// failover is paused.
func QueryBlocksWrites(n uint64, f nodehealth.Finding, leads, isPaused bool) Problem {
	text := f.String()
	if !leads {
		text += ". Another replica serves the region"
	}
	if n > 1 {
		text += ". Also affected: " + plural.Count(n-1, "more replica")
	}
	p := rowOf(kindOfCause[f.Cause]).problem("%s", text).
		Since(f.Since).
		suchAs(regionSubject(f.Region), nodeSubject(f.Node)).
		severityIf(leads, severityDegraded)
	switch {
	case !leads:
		return p.run(fmt.Sprintf("The replica catches up when the query ends. To end it now, restart node %d once that is safe", f.Node),
			fmt.Sprintf("metactl node ok-to-stop %d", f.Node))
	case isPaused && f.Cause == nodehealth.SlowQuery:
		return p.run("The writes go on when the query ends. Wait for that", cmdAwaitElection)
	case isPaused:
		return p.advise("No replica takes over while failover is paused").
			run(fmt.Sprintf("To end the query now, stop the clients that repeat it, and restart node %d. Then wait", f.Node), cmdAwaitElection).
			inspect("What pauses failover", "metactl maintenance status")
	case f.Cause == nodehealth.SlowQuery:
		return p.run("The writes go on when the query ends. If you stop its caller, another replica takes over. Then wait", cmdAwaitElection)
	}
	return p.advise("An in-sync replica without such a query takes over within 15 s").
		run(fmt.Sprintf("If this problem stays, stop the clients that repeat the query, and restart node %d. Then wait", f.Node), cmdAwaitElection)
}

// LinksFail describes datanodes that can't reach each other, while no single node is at fault.
func LinksFail(links []nodehealth.Link) Problem {
	var texts []string
	for _, l := range links[:min(len(links), maxSubjects)] {
		texts = append(texts, fmt.Sprintf("%s can't reach node %d", l.From, l.To))
	}
	return rowOf("failed_node_link").problem("%s", joinTruncated(texts)).
		suchAs(nodeSubject(links[0].From.Node), nodeSubject(links[0].To)).
		run("Look at the network between them, then wait", cmdAwaitElection)
}

// ZoneLinkFails describes two zones that can't reach each other, while a third zone reaches both.
// failing is the number of regions in these zones whose requests have long failed.
func ZoneLinkFails(l nodehealth.ZoneLink, failing uint64, isPaused bool) Problem {
	text := fmt.Sprintf("the zones %q and %q can't reach each other, although their datanodes run. ", l.Zones[0], l.Zones[1])
	if isPaused {
		text += "No region leader moves to another zone while failover is paused"
	} else {
		text += "Regions with an in-sync replica in another zone are led from there"
	}
	if failing > 0 {
		text += ". Requests to " + plural.Count(failing, "region") + " keep failing"
	}
	p := rowOf("failed_zone_link").problem("%s", text).
		Since(l.Since).
		about(subjects(subjectZone, l.Zones[:])...).
		severityIf(failing > 0, severityDegraded).
		run("Check the routes and the firewalls between the two zones. After the repair, wait", cmdAwaitCatchUp)
	if isPaused {
		return p.inspect("What pauses failover", "metactl maintenance status")
	}
	return p
}

// RequestsFail describes n regions in which the requests of a frontend have long failed. r is one
// of them.
func RequestsFail(n uint64, r nodehealth.FailingRegion) Problem {
	text := fmt.Sprintf("the requests of frontend %s to region %s on node %d keep failing: %s", r.Frontend, r.Region, r.Node, r.Error)
	if n > 1 {
		text += ". Also affected: " + plural.Count(n-1, "more region")
	}
	return rowOf("failing_requests").problem("%s", text).
		Since(r.Since).
		suchAs(regionSubject(r.Region), nodeSubject(r.Node), subject{subjectFrontend, r.Frontend}).
		run("If no other problem explains it, look at the network between them and at their logs. Then wait", cmdAwaitElection).
		run("If the region has an in-sync follower, let it lead", "metactl region transfer-leader "+r.Region.String())
}

// RequestCrashesNodes describes requests during which several datanodes have crashed. It is only a
// notice, because that may be a coincidence.
func RequestCrashesNodes(requests []nodehealth.CrashingRequest) Problem {
	var nodes, others []string
	first := requests[0]
	for _, id := range first.Nodes {
		nodes = append(nodes, id.String())
	}
	for _, r := range requests[1:] {
		others = append(others, r.Region.String())
	}
	text := fmt.Sprintf("requests of frontend %s to region %s may crash datanodes: nodes %s have each crashed while serving one",
		first.Frontend, first.Region, strings.Join(nodes, ", "))
	if len(others) > 0 {
		text += ". The same holds for region " + joinTruncated(others)
	}
	return rowOf("crashing_request").problem("%s", text).
		suchAs(regionSubject(first.Region), subject{subjectFrontend, first.Frontend}).
		suchAs(slices.Concat(subjects(subjectRegion, others), subjects(subjectNode, nodes))...).
		inspect("Don't drain these nodes. Look at their logs, and stop the clients of the region's table", "metactl region get "+first.Region.String()).
		run("Then start the datanodes, and wait", cmdAwaitCatchUp)
}
