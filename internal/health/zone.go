package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// KindSilentZone is the kind of the problem that stands for all findings about silent zones.
const KindSilentZone = "silent_zone"

const cmdZoneFailover = "metactl config set zone-failover on"

// ZoneMisspelt describes a member whose zone has no datanode, and differs from the zone similar of
// some datanodes only by letter case or spaces.
func ZoneMisspelt(member, zone, similar string) Problem {
	return rowOf("misspelt_zone").problem("member %s has the zone %q, but datanodes have the zone %q, so they count as two zones", member, zone, similar).
		ofMember(member).
		run("Correct the label zone of the datanodes, or correct --zone of the member and restart it", cmdRestartMember)
}

// zoneOutage describes all silent zones of a cluster.
type zoneOutage struct {
	cluster *Cluster
	// The zones and their processes. presumed has the members whose zone is unknown.
	zones, datanodes, frontends, members, presumed []string
	sinceMs                                        int64
	failingOver                                    bool
}

// foldSilentZones returns the findings of c with one problem for the silent zones in front, and its
// causes. Findings and causes that this problem explains are marked as its parts.
func (c *Cluster) foldSilentZones(findings, causes []Problem) (foldedFindings, foldedCauses []Problem) {
	o := c.zoneOutage()
	var parts []Problem
	for _, p := range findings {
		if o.explains(p) && p.severity != severityNotice {
			parts = append(parts, p)
		}
	}
	if len(parts) == 0 {
		return findings, causes
	}
	isPaused := c.Leader.GetFailoverPaused() != ""
	whole := c.Pods.Adapt([]Problem{o.problem(parts, isPaused)})[0]
	fold := func(problems []Problem) (folded []Problem) {
		for _, p := range problems {
			if o.explains(p) {
				p = p.asPartOf(whole)
			}
			folded = append(folded, p)
		}
		return folded
	}
	return slices.Insert(fold(findings), 0, whole), fold(causes)
}

// asPartOf returns p as a part of whole, whose first step replaces the steps of p.
func (p Problem) asPartOf(whole Problem) Problem {
	p.partOf = whole.kind
	p.steps = whole.steps[:1]
	p.command = whole.command
	p.text = ""
	return p
}

// WithoutParts returns the problems that are no part of another one. Operators are shown only
// these.
func WithoutParts(problems []Problem) []Problem {
	return slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool { return p.partOf != "" })
}

func (c *Cluster) zoneOutage() zoneOutage {
	zones := c.Stats.GetSilentZones()
	if c.Leader == nil {
		zones = c.zonesOfSilentMembers()
	}
	o := zoneOutage{cluster: c}
	for _, z := range zones {
		o.zones = append(o.zones, z.Name)
		o.datanodes = append(o.datanodes, nodeNames(z.DatanodeIds)...)
		o.frontends = append(o.frontends, nodeNames(z.FrontendIds)...)
		o.members = append(o.members, z.MemberIds...)
		o.presumed = append(o.presumed, z.PresumedMemberIds...)
		o.sinceMs = max(o.sinceMs, z.SinceMs)
		o.failingOver = o.failingOver || z.FailingOver
	}
	return o
}

func nodeNames(ids []uint64) (names []string) {
	for _, id := range ids {
		names = append(names, metasrv.NodeID(id).String())
	}
	return names
}

// zonesOfSilentMembers returns the zones with several members, of which none has responded.
func (c *Cluster) zonesOfSilentMembers() (zones []*metasrvpb.SilentZone) {
	silent := map[string][]string{}
	responds := map[string]bool{}
	for _, m := range c.Members {
		silent[m.Zone] = append(silent[m.Zone], m.ID)
		responds[m.Zone] = responds[m.Zone] || m.Status != nil
	}
	for _, zone := range slices.Sorted(maps.Keys(silent)) {
		if zone != "" && !responds[zone] && len(silent[zone]) > 1 {
			zones = append(zones, &metasrvpb.SilentZone{Name: zone, MemberIds: silent[zone]})
		}
	}
	return zones
}

// explains reports whether p follows from the silence of the zones.
func (o zoneOutage) explains(p Problem) bool {
	if len(o.zones) == 0 {
		return false
	}
	stats := o.cluster.Stats
	switch p.kind {
	case "silent_member", "member_without_leader", "member_not_ready", "member_address_unknown":
		return o.has(subject{subjectMember, p.member})
	case "zone_down", "nodes_down", KindLeaseWait:
		return !slices.ContainsFunc(p.subjects, func(s subject) bool { return !o.has(s) })
	case "failing_requests", "node_unreachable", "node_cut_off":
		return slices.ContainsFunc(p.subjects, o.has)
	case kindRegionsUnwritable:
		return stats.GetUnservedRemedy().GetInSilentZones()
	case kindRegionsReadOnly:
		return stats.GetReadOnlyRemedy().GetInSilentZones()
	case kindRegionsShort:
		return stats.GetShortRemedy().GetInSilentZones()
	case KindFailoverPaused:
		return p.command == cmdZoneFailover
	case kindNoLeader, "unreachable_leader":
		return o.holdsMajority()
	}
	return false
}

// has reports whether s is a silent zone, or one of its processes.
func (o zoneOutage) has(s subject) bool {
	switch s.kind {
	case subjectZone:
		return slices.Contains(o.zones, s.id)
	case subjectMember:
		return slices.Contains(o.members, s.id) || slices.Contains(o.presumed, s.id)
	case subjectNode:
		return slices.Contains(o.datanodes, s.id)
	}
	return false
}

// holdsMajority reports whether the other zones lack a majority of the voters.
func (o zoneOutage) holdsMajority() bool {
	voters, inside := 0, 0
	for _, m := range o.cluster.Members {
		if m.Voter {
			voters++
		}
		if m.Voter && o.has(subject{subjectMember, m.ID}) {
			inside++
		}
	}
	return inside > 0 && 2*inside >= voters
}

// problem returns the problem that stands for parts. isPaused is true if failover is paused.
func (o zoneOutage) problem(parts []Problem, isPaused bool) Problem {
	p := rowOf(KindSilentZone).problem("%s", strings.Join(slices.Concat(o.silence(), o.effects(parts, isPaused)), ". ")).
		about(subjects(subjectZone, o.zones)...).
		suchAs(subjects(subjectMember, slices.Concat(o.members, o.presumed))...).
		suchAs(subjects(subjectNode, slices.Concat(o.datanodes, o.frontends))...).
		Since(time.UnixMilli(cmp.Or(o.sinceMs, parts[0].sinceMs))).
		severityIf(stateOf(parts) == Unavailable, severityUnavailable).
		run("Check the power and the network of "+o.name()+". Processes that still run rejoin and catch up by themselves. Then wait", cmdAwaitCatchUp)
	for _, part := range parts {
		p.outage = p.outage || part.outage
		for _, s := range part.subjects {
			if s.kind == subjectTable && !slices.Contains(p.subjects, s) {
				p = p.suchAs(s)
			}
		}
	}
	if p.severity == severityUnavailable {
		return p.advise("Don't restart datanodes or frontends, which may still be serving").inspect("If the disks of these members are lost", cmdRecover)
	}
	return o.withFurtherSteps(p, parts, isPaused)
}

// name returns a text such as `zone "a"` or `zones "a" and "b"`.
func (o zoneOutage) name() string {
	var quoted []string
	for _, zone := range o.zones {
		quoted = append(quoted, strconv.Quote(zone))
	}
	return nameAll("zone", quoted, uint64(len(quoted)))
}

// silence returns the sentences that say who is silent.
func (o zoneOutage) silence() []string {
	var processes []string
	add := func(noun string, ids []string) {
		if len(ids) > 0 {
			processes = append(processes, nameAll(noun, ids, uint64(len(ids))))
		}
	}
	add("member", o.members)
	add("datanode", o.datanodes)
	add("frontend", o.frontends)
	sentences := []string{fmt.Sprintf("%s %s silent: nothing is heard from %s", o.name(), isOrAre(uint64(len(o.zones))), strings.Join(processes, ", or from "))}
	if n := uint64(len(o.presumed)); n > 0 {
		sentences = append(sentences, fmt.Sprintf("%s %s silent too, and probably in the same zone", nameAll("Member", o.presumed, n), isOrAre(n)))
	}
	return sentences
}

// effects returns the sentences that say what fails, what still works, and what is at risk.
func (o zoneOutage) effects(parts []Problem, isPaused bool) (sentences []string) {
	waits := 0
	for _, p := range parts {
		switch p.kind {
		case KindLeaseWait:
			if waits++; waits == 1 { // the other datanodes have similar leases
				sentences = append(sentences, capitalize(p.description))
			}
		case kindRegionsUnwritable, kindRegionsReadOnly, kindRegionsShort, KindFailoverPaused, kindNoLeader:
			sentences = append(sentences, capitalize(p.description))
		}
	}
	stats := o.cluster.Stats
	if stats == nil {
		return sentences
	}
	switch {
	case len(o.datanodes) == 0 || isPaused || waits > 0 || stats.UnservedRegions+stats.GetReadOnlyRegions() > 0:
	case o.failingOver:
		sentences = append(sentences, "The other zones take over the regions as soon as the leases have expired")
	default:
		sentences = append(sentences, "The other zones serve all regions")
	}
	tolerance := Status{MemberFailures: o.cluster.toleratedMemberFailures(), DatanodeFailures: stats.DatanodeFailures}.tolerance()
	return append(sentences, capitalize(tolerance))
}

// withFurtherSteps adds what metasrv does by itself, and what to do if the zones are lost.
func (o zoneOutage) withFurtherSteps(p Problem, parts []Problem, isPaused bool) Problem {
	stats := o.cluster.Stats
	has := func(kind string) bool {
		return slices.ContainsFunc(parts, func(part Problem) bool { return part.kind == kind })
	}
	switch {
	case has(KindFailoverPaused):
		p = p.run("Or, if "+o.name()+" is lost, let the other zones take over", cmdZoneFailover)
	case isPaused:
		p = p.inspect("Nothing fails over or is rebuilt while failover is paused. What pauses it", "metactl maintenance status")
	case has(kindRegionsUnwritable):
		p = p.inspect("If the zone is lost for good, see for each datanode what going on without it would lose",
			fmt.Sprintf("metactl region recover --node %d", stats.GetUnservedRemedy().GetNodeId()))
	case has(kindRegionsShort):
		short := stats.GetShortRemedy()
		p = p.withRepair(stats.GetRepair()).
			drain("If the zone is lost for good, drain each of its datanodes, which rebuilds their replicas now", metasrv.NodeID(short.GetNodeId()))
		if short.GetDrainBlocked() {
			p = p.WithoutTarget(metasrv.NodeID(short.GetDrainedNodeId()))
		}
	}
	if has(kindRegionsReadOnly) {
		p = p.acceptFewerCopies(stats.GetReadOnlyRemedy())
	}
	for _, id := range slices.Concat(o.members, o.presumed) {
		p = p.run("If member "+id+" is lost for good, replace it", "metactl member remove "+shell.Arg(id))
	}
	if stats.GetUnservedRegions()+stats.GetShortRegions() > 0 {
		p = p.inspect("To list the "+plural.Count(stats.GetUnservedRegions()+stats.GetShortRegions(), "region"), "metactl region list --problem")
	}
	return p
}

func capitalize(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
