package monitor

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// silenceSpread is how far apart the processes of a failing zone may fall silent, on top of one
// heartbeat interval.
const silenceSpread = 3 * time.Second

// zoneProcess is what the metasrv leader knows about a node or a member.
type zoneProcess struct {
	zone string
	// Exactly one of the ids is set.
	datanode, frontend uint64
	member             string
	// silence is the time without contact in this term, or 0 while the process responds. downtime
	// also covers earlier terms.
	silence, downtime time.Duration
	// hasFailed is true once a datanode can be replaced. hasStopped is true after an orderly stop.
	hasFailed, hasStopped bool
}

// zoneProcesses returns the processes of a cluster. c must belong to the term t.
func (m *Monitor) zoneProcesses(t *control.Term, c *observed.Cluster, nodes []heartbeat.NodeStatus) (all []zoneProcess) {
	for _, s := range nodes {
		if s.HasLeft() {
			continue
		}
		p := zoneProcess{zone: s.Record.GetInfo().GetLabels()["zone"], hasStopped: !s.StoppingSince.IsZero()}
		silence := c.Tracker.Silence(s, c.Now)
		// A live node counts once a heartbeat is overdue, so that the first failure finds its whole
		// zone silent. Nodes of the GreptimeDB protocol have an interval of their own.
		isLate := silence > c.Tracker.Config().Interval*11/10 && (s.State != metasrvpb.NodeState_NODE_STATE_LIVE || !s.Record.GetLegacy())
		if isLate && !c.OmitsReplicaReport(uint64(s.ID)) {
			p.silence = silence
			p.downtime = t.Downtime(s, c.Now)
		}
		if s.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			p.frontend = uint64(s.ID)
		} else {
			p.datanode = uint64(s.ID)
			p.hasFailed = hasFailed(c, s)
		}
		if p.silence == 0 || s.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED { // a drained datanode may be stopped
			all = append(all, p)
		}
	}
	for _, other := range m.member.Members() {
		id := other.Record.GetId()
		silence := cmp.Or(other.Silent, m.member.UnansweredFor(id))
		all = append(all, zoneProcess{zone: other.Record.GetZone(), member: id, silence: silence, downtime: silence})
	}
	return all
}

// silentZones returns the zones in which no process responds, while another zone works. Two
// silences count as simultaneous if they differ by at most tolerance.
func silentZones(all []zoneProcess, tolerance time.Duration, now time.Time) (zones []*metasrvpb.SilentZone) {
	if !slices.ContainsFunc(all, func(p zoneProcess) bool { return p.silence == 0 && (p.datanode != 0 || p.member != "" && p.zone != "") }) {
		return nil // the fault may be on the side of the metasrv leader
	}
	byZone := map[string][]zoneProcess{}
	for _, p := range all {
		byZone[p.zone] = append(byZone[p.zone], p)
	}
	unplaced := slices.DeleteFunc(byZone[""], func(p zoneProcess) bool { return p.member == "" || p.silence == 0 })
	delete(byZone, "")
	for _, name := range slices.Sorted(maps.Keys(byZone)) {
		if z := silentZone(byZone[name], unplaced, tolerance, now); z != nil {
			zones = append(zones, z)
			unplaced = slices.DeleteFunc(unplaced, func(p zoneProcess) bool { return slices.Contains(z.PresumedMemberIds, p.member) })
		}
	}
	return zones
}

// silentZone returns the zone of the given processes if it is silent, or else nil. unplaced has the
// silent members without a zone.
func silentZone(processes, unplaced []zoneProcess, tolerance time.Duration, now time.Time) *metasrvpb.SilentZone {
	if slices.ContainsFunc(processes, func(p zoneProcess) bool { return p.silence == 0 }) {
		return nil
	}
	last := slices.MinFunc(processes, func(a, b zoneProcess) int { return cmp.Compare(a.silence, b.silence) })
	isSimultaneous := func(p zoneProcess) bool { return (p.silence - last.silence).Abs() <= tolerance }
	z := &metasrvpb.SilentZone{Name: last.zone, SinceMs: now.Add(-last.downtime).UnixMilli()}
	unexpected, hasFailedNode := 0, false
	for _, p := range processes {
		switch {
		case p.member != "":
			z.MemberIds = append(z.MemberIds, p.member)
		case p.datanode != 0:
			z.DatanodeIds = append(z.DatanodeIds, p.datanode)
			z.FailingOver = z.FailingOver || !p.hasFailed
			hasFailedNode = hasFailedNode || p.hasFailed
		case p.hasStopped || !isSimultaneous(p): // replaced frontends stay registered for a while
			continue
		default:
			z.FrontendIds = append(z.FrontendIds, p.frontend)
		}
		if !p.hasStopped {
			unexpected++
		}
	}
	if unexpected == 0 || len(z.DatanodeIds)+len(z.MemberIds) == 0 {
		return nil
	}
	for _, p := range unplaced {
		if isSimultaneous(p) {
			z.PresumedMemberIds = append(z.PresumedMemberIds, p.member)
		}
	}
	// One process says nothing about its zone, and late heartbeats alone are no fault yet.
	if unexpected+len(z.PresumedMemberIds) < 2 || !hasFailedNode && len(z.MemberIds)+len(z.PresumedMemberIds) == 0 {
		return nil
	}
	return z
}

// datanodesOf returns the set of the datanodes in zones.
func datanodesOf(zones []*metasrvpb.SilentZone) map[uint64]bool {
	nodes := map[uint64]bool{}
	for _, z := range zones {
		for _, id := range z.DatanodeIds {
			nodes[id] = true
		}
	}
	return nodes
}

// misspeltZoneNotices finds the members whose zone has no datanode, and resembles the zone of a
// datanode.
func misspeltZoneNotices(s *snapshot) (notices []health.Problem) {
	inUse := map[string]bool{}
	for _, n := range s.nodes {
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			inUse[n.Record.GetInfo().GetLabels()["zone"]] = true
		}
	}
	zones := slices.Sorted(maps.Keys(inUse))
	for _, m := range s.members {
		zone := m.Record.GetZone()
		if zone == "" || inUse[zone] {
			continue
		}
		i := slices.IndexFunc(zones, func(other string) bool { return strings.EqualFold(withoutSpaces(zone), withoutSpaces(other)) })
		if i >= 0 {
			notices = append(notices, health.ZoneMisspelt(m.Record.GetId(), zone, zones[i]))
		}
	}
	return notices
}

func withoutSpaces(text string) string { return strings.Join(strings.Fields(text), "") }
