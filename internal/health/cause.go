package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// A cause is a fault that explains problems, such as a dead datanode. It has the form of a Problem,
// but only the problems that follow from it decide the State.

// maxZones is the number of zones that get a cause of their own.
const maxZones = 3

// Datanode is the observed state of a datanode. Drained datanodes count only while they are up.
type Datanode struct {
	ID         metasrv.NodeID
	Addr, Zone string
	// SilentSince is the time of the last heartbeat, or zero while heartbeats arrive.
	SilentSince time.Time
	// HasData is true if the datanode has replicas, may have other rows, or belongs to a group.
	HasData bool
	// HasStopped is true if the datanode is silent after it has announced an orderly stop.
	HasStopped bool
}

func (n Datanode) isUp() bool { return n.SilentSince.IsZero() }

func (n Datanode) isUpOrStopped() bool { return n.isUp() || n.HasStopped }

// DatanodeCauses returns the zones and the datanodes that are down. The size of the result
// doesn't depend on the number of datanodes.
func DatanodeCauses(all []Datanode) (causes []Problem) {
	if stopped := slices.DeleteFunc(slices.Clone(all), func(n Datanode) bool { return !n.HasStopped || !n.HasData }); len(stopped) > 0 {
		causes = append(causes, nodesStopped(stopped))
	}
	if len(all) > 1 && !slices.ContainsFunc(all, Datanode.isUpOrStopped) {
		return []Problem{allNodesDown(all)}
	}
	lost, named := lostZones(all), map[string]bool{}
	for _, zone := range slices.Sorted(maps.Keys(lost)) {
		if len(named) < maxZones {
			causes, named[zone] = append(causes, zoneDown(zone, lost[zone])), true
		}
	}
	var down, unused []Datanode
	for _, n := range all {
		switch {
		case n.isUp() || named[n.Zone] || n.HasStopped && n.HasData:
		case n.HasData:
			down = append(down, n)
		default:
			unused = append(unused, n)
		}
	}
	if len(down) > 0 {
		causes = append(causes, nodesDown(down))
	}
	if len(unused) > 0 {
		causes = append(causes, nodesDown(unused).run("No replicas are left there. To remove a datanode that is gone for good",
			fmt.Sprintf("metactl node remove %d", unused[0].ID)))
	}
	return causes
}

// lostZones returns the datanodes of each zone in which none is up, or was stopped on purpose.
func lostZones(all []Datanode) map[string][]Datanode {
	zones := map[string][]Datanode{}
	for _, n := range all {
		zones[n.Zone] = append(zones[n.Zone], n)
	}
	maps.DeleteFunc(zones, func(zone string, nodes []Datanode) bool {
		return zone == "" || slices.ContainsFunc(nodes, Datanode.isUpOrStopped)
	})
	return zones
}

func allNodesDown(nodes []Datanode) Problem {
	return rowOf("nodes_down").problem("all datanodes are down: %s send no heartbeats", nameNodes(nodes)).
		advise("Check their machines and logs, and start them again. If they run, check the network between them and metasrv").
		ofNodes(nodes)
}

func zoneDown(zone string, nodes []Datanode) Problem {
	if len(nodes) == 1 { // nothing tells a lost zone from a lost machine
		p := nodesDown(nodes)
		p.description += fmt.Sprintf(". It is the only datanode of zone %q", zone)
		return p
	}
	return rowOf("zone_down").problem("zone %q is down: its %s send no heartbeats", zone, nameNodes(nodes)).
		about(subject{subjectZone, zone}).
		advise("Check the power and the network of that zone, and start its datanodes again").
		ofNodes(nodes)
}

func nodesDown(nodes []Datanode) Problem {
	if len(nodes) == 1 {
		return rowOf("nodes_down").problem("%s is down: it sends no heartbeats", nameNodes(nodes)).
			advise("Check its machine, its network and its log, and start it again").
			ofNodes(nodes)
	}
	return rowOf("nodes_down").problem("%s are down: they send no heartbeats", nameNodes(nodes)).
		advise("Check their machines, their network and their logs, and start them again").
		ofNodes(nodes)
}

func nodesStopped(nodes []Datanode) Problem {
	if len(nodes) == 1 {
		return rowOf("nodes_down").problem("%s is down: it was stopped in an orderly way, such as by SIGTERM", nameNodes(nodes)).
			advise("Start it again").
			ofNodes(nodes)
	}
	return rowOf("nodes_down").problem("%s are down: they were stopped in an orderly way, such as by SIGTERM", nameNodes(nodes)).
		advise("Start them again").
		ofNodes(nodes)
}

// ofNodes adds the subjects and the start time of a cause. Without data, the cause is a notice.
func (p Problem) ofNodes(nodes []Datanode) Problem {
	p = p.severityIf(!slices.ContainsFunc(nodes, func(n Datanode) bool { return n.HasData }), severityNotice)
	if len(nodes) > maxNames {
		p = p.inspect("To list them all", "metactl node list")
	}
	last := slices.MaxFunc(nodes, func(a, b Datanode) int { return a.SilentSince.Compare(b.SilentSince) })
	return p.suchAs(subjects(subjectNode, idsOf(nodes))...).Since(last.SilentSince)
}

func idsOf(nodes []Datanode) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID.String())
	}
	return ids
}

// nameNodes returns a text such as "datanode 1 at 10.0.0.1:4001" or "datanodes 1, 2 and 3".
func nameNodes(nodes []Datanode) string {
	if len(nodes) == 1 {
		return fmt.Sprintf("datanode %d at %s", nodes[0].ID, nodes[0].Addr)
	}
	return nameAll("datanode", idsOf(nodes), uint64(len(nodes)))
}

// FrontendsDown is the cause for a cluster in which all frontends with heartbeats are down.
func FrontendsDown(ids []string) Problem {
	return rowOf("frontends_down").problem("no frontend sends heartbeats, so queries may fail. Down: %s", nameAll("node", ids, uint64(len(ids)))).
		suchAs(subjects(subjectNode, ids)...).
		run("Check their machines and logs, and start a frontend. Then check again", "metactl status")
}

// MemberCauses returns the members that don't respond to the member self, which knows no metasrv
// leader. silentSince has the time at which each of them stopped responding. self may be cut
// off, while the others work.
func MemberCauses(self string, members []Member, silentSince map[string]time.Time) []Problem {
	var silent []string
	var lastMs int64
	for _, m := range members {
		if since, isSilent := silentSince[m.ID]; isSilent {
			silent, lastMs = append(silent, m.ID), max(lastMs, since.UnixMilli())
		}
	}
	if len(silent) == 0 {
		return nil
	}
	names := nameAll("member", silent, uint64(len(silent)))
	text := fmt.Sprintf("member %s gets no response from %s", self, names)
	voters, responding := countVoters(members, silentSince)
	if majority := voters/2 + 1; responding < majority {
		text = fmt.Sprintf("member %s can't reach a majority: it gets no response from %s. An election needs %d of the %d voters", self, names, majority, voters)
	}
	p := rowOf("silent_members").problem("%s", text).
		suchAs(subjects(subjectMember, silent)...).
		Since(time.UnixMilli(lastMs)).
		run("Start "+names+", unless already running", cmdStartMember).
		inspect("If all members run, check the network of "+self+", and ask the others", "metactl status")
	return []Problem{p}
}

// MajorityResponds reports whether a member is known to reach a majority of the voters. silentSince
// is as for MemberCauses, and is nil until the member has checked the others.
func MajorityResponds(members []Member, silentSince map[string]time.Time) bool {
	voters, responding := countVoters(members, silentSince)
	return silentSince != nil && 2*responding > voters
}

// countVoters returns the number of all voters, and of the voters that are not in silentSince.
func countVoters(members []Member, silentSince map[string]time.Time) (voters, responding int) {
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if _, isSilent := silentSince[m.ID]; !isSilent {
			responding++
		}
	}
	return voters, responding
}
