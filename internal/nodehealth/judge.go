package nodehealth

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// slowConfirmTime is how long slow storage is watched. Other symptoms need Reports.maxAge.
	slowConfirmTime = 10 * time.Second
	// clearTime is how long a finding outlasts its symptom. For slow storage, it grows with each
	// relapse up to maxClearTime.
	clearTime, maxClearTime = 3 * time.Second, 2 * time.Minute
	// A probation doubles if the party relapses within maxProbation after its end.
	minProbation, maxProbation = 30 * time.Second, 16 * time.Minute
	// OverloadFactor is how much longer an overloaded node may take for everything.
	OverloadFactor = 4
	// A crash loop is crashLoopRestarts within crashLoopWindow. It ends after stableUptime.
	crashLoopRestarts             = 3
	crashLoopWindow, stableUptime = time.Minute, 15 * time.Second
)

// Reports is the input of Judge.
type Reports struct {
	Now time.Time
	// Interval is the time between heartbeats.
	Interval time.Duration
	Nodes    map[metasrv.NodeID]Node
	// FrontendLinks has the datanodes that frontends can't reach.
	FrontendLinks []Link

	processes map[metasrv.NodeID]process
	flaps     map[path]flap
}

// Node is what metasrv knows about a datanode that sends health reports.
type Node struct {
	Addr string
	// Zone is the label zone, or "".
	Zone        string
	Incarnation metasrv.Incarnation
	// Stopping is true if the process has announced an orderly stop.
	Stopping bool
	// DiskFull is NodeStat.disk_full. Drained is true after a drain has moved all its replicas.
	DiskFull, Drained bool
	// SharedStore is the store with the node's regions, or 0.
	SharedStore metasrv.StoreID
	// WriteLoad is in write capacity units per second.
	WriteLoad float64
	// Report has arrived at ReportedAt. The process has sent heartbeats without a gap since
	// UpSince.
	Report              *metasrvpb.HealthReport
	ReportedAt, UpSince time.Time
	// Restarts has the times of the last unannounced restarts, oldest first.
	Restarts []time.Time
	// hold belongs to Registry.AwaitsVerdict.
	hold  hold
	store storeHistory
}

// maxAge is how long a report counts. In that time, each running node sends two new ones.
func (r Reports) maxAge() time.Duration { return max(r.Interval, time.Second) * 5 / 2 }

func (r Reports) isCurrent(n Node) bool {
	return n.Report != nil && r.Now.Sub(n.ReportedAt) <= r.maxAge()
}

// discount returns the part of a delay that the node's load doesn't explain.
func (n Node) discount(delay time.Duration) time.Duration {
	if n.Report.GetOverloaded() {
		return delay / OverloadFactor
	}
	return delay
}

// Judge weighs the reports, and returns the verdict that follows the previous one.
func Judge(previous Verdict, r Reports) Verdict {
	v := Verdict{symptoms: map[Party]Finding{}, probations: map[Party]probation{}, avoided: map[metasrv.NodeID]bool{}}
	silent := r.silentLinks()
	v.zones = r.judgeZoneLinks(previous.zones, silent)
	v.FailedZoneLinks = v.zones.confirmedLinks()
	networkSymptoms, links := r.networkSymptoms(v.zones.unexplained(r, silent))
	v.flapping, v.FlappingLinks = r.judgeFlaps(previous.flapping)
	for _, f := range slices.Concat(r.storageSymptoms(), r.crashLoops(), networkSymptoms, v.flapping.symptoms()) {
		if worse, ok := v.symptoms[f.Party]; ok && worse.Cause <= f.Cause {
			continue
		}
		before := previous.symptoms[f.Party]
		f.Since = cmp.Or(before.Since, r.Now)
		f.lastSeen = cmp.Or(f.lastSeen, r.Now)
		f.Suspect = before.Suspect
		f.confirmed = before.confirmed || r.Now.Sub(f.Since) >= r.confirmTime(f.Cause)
		v.symptoms[f.Party] = f
	}
	v.FailedLinks = links
	v.carryOver(previous, r.Now)
	stores := v.tallyStores(r)
	v.chooseSuspects(r, stores)
	v.listStoreFaults(stores, r.Now)
	for party := range v.probations {
		v.avoided[party.Node] = v.avoided[party.Node] || v.OnProbation(party, r.Now)
	}
	for _, f := range v.Findings {
		v.avoided[f.Node] = v.avoided[f.Node] || f.Suspect
	}
	return v
}

func (r Reports) confirmTime(c Cause) time.Duration {
	switch c {
	case StorageFails, CrashLoop, Flapping:
		return 0
	case StorageSlow:
		return max(slowConfirmTime, r.maxAge())
	default:
		return r.maxAge()
	}
}

func (r Reports) crashLoops() (found []Finding) {
	for id, n := range r.Nodes {
		if len(n.Restarts) < crashLoopRestarts {
			continue
		}
		first, last := n.Restarts[len(n.Restarts)-crashLoopRestarts], n.Restarts[len(n.Restarts)-1]
		if last.Sub(first) <= crashLoopWindow && r.Now.Sub(last) <= stableUptime {
			evidence := fmt.Sprintf("it has restarted %d times in %s", crashLoopRestarts, round(last.Sub(first)))
			found = append(found, Finding{Node: id, Cause: CrashLoop, Evidence: evidence})
		}
	}
	return found
}

// carryOver keeps the findings whose symptoms have just ended, and starts the probations of cleared
// suspects.
func (v *Verdict) carryOver(previous Verdict, now time.Time) {
	for party, p := range previous.probations {
		if now.Sub(p.until) < maxProbation {
			v.probations[party] = p
		}
	}
	for party, f := range previous.symptoms {
		if _, lasts := v.symptoms[party]; lasts || !f.confirmed && f.Cause != StorageSlow {
			continue
		}
		wait, lastProbation := clearTime, v.probations[party].length
		if f.Suspect && f.Cause == StorageSlow && lastProbation > 0 {
			wait = min(lastProbation, maxClearTime)
			f.Evidence = fmt.Sprintf("it has been slow repeatedly, and is trusted again after %s without a relapse", wait)
		}
		if now.Sub(f.lastSeen) < wait {
			v.symptoms[party] = f
		} else if f.Suspect && f.Cause != Flapping && !f.IsQuery() { // a flap includes its probation, and a query is no fault
			length := min(max(minProbation, 2*lastProbation), maxProbation)
			v.probations[party] = probation{now.Add(length), length}
		}
	}
}

// chooseSuspects lists the confirmed findings, and marks the suspects among them. They are on at
// most half of the nodes.
func (v *Verdict) chooseSuspects(r Reports, stores map[metasrv.StoreID]*storeTally) {
	for _, f := range v.symptoms {
		if f.confirmed {
			v.Findings = append(v.Findings, f)
		}
	}
	slices.SortFunc(v.Findings, byUrgency)
	affected, nodes := v.countAffected(r)
	chosen := map[metasrv.NodeID]bool{}
	for i, f := range v.Findings {
		switch isCommon := 2*affected[f.Cause] > nodes; {
		case f.Cause == StoreUnreachable:
			f.Suspect = r.isStoreSuspect(f, stores)
		case f.IsQuery(): // the replica knows the cause, and the next leader would only repeat an awaited query
			f.Suspect = f.Cause == AbandonedQuery
		case f.Cause == StorageFails, r.Nodes[f.Node].Drained, !v.FlapsUntil(f.Node).IsZero(): // judgeFlaps has its own limit
			f.Suspect = true
		case isCommon && !f.Suspect, !chosen[f.Node] && len(chosen) >= nodes/2:
			f.Suspect = false
		default:
			f.Suspect, chosen[f.Node] = true, true
		}
		v.Findings[i], v.symptoms[f.Party] = f, f
	}
}

// byUrgency puts the findings that block requests first. Among them, the newest comes first,
// because the others have lost their leaders.
func byUrgency(a, b Finding) int {
	order := cmp.Or(cmp.Compare(a.Cause, b.Cause), a.Since.Compare(b.Since))
	if a.BlocksRequests() && b.BlocksRequests() {
		order = b.Since.Compare(a.Since)
	}
	return cmp.Or(order, cmp.Compare(a.Node, b.Node), cmp.Compare(a.Replica, b.Replica))
}

// countAffected counts the nodes with symptoms by cause, and all running nodes. It omits drained
// nodes. A disk that almost hangs counts as hanging.
func (v *Verdict) countAffected(r Reports) (affected map[Cause]int, nodes int) {
	causes := map[metasrv.NodeID][]Cause{}
	for _, f := range v.symptoms {
		causes[f.Node] = append(causes[f.Node], f.Cause)
	}
	affected = map[Cause]int{}
	for id, n := range r.Nodes {
		own := causes[id]
		if n.Drained || len(own) == 0 && !r.isCurrent(n) {
			continue
		}
		if n.syncTime() >= diskHangTime*2/3 {
			own = append(own, StorageHangs)
		}
		slices.Sort(own)
		for _, cause := range slices.Compact(own) {
			affected[cause]++
		}
		nodes++
	}
	return affected, nodes
}

// millis converts a reported duration, which may be too large for a time.Duration.
func millis(ms uint64) time.Duration {
	return time.Duration(min(ms, math.MaxUint32)) * time.Millisecond
}

// round shortens a duration for a message.
func round(d time.Duration) time.Duration {
	if d < time.Second {
		return max(d, 100*time.Microsecond).Round(100 * time.Microsecond)
	}
	return d.Round(100 * time.Millisecond)
}
