// Package nodehealth finds datanodes and replicas that send heartbeats but can't serve. Judge is
// the pure rule, and Registry collects its input on the metasrv leader. Other packages act on the
// Verdict. DESIGN.md explains the rules.
package nodehealth

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
)

// Cause is why a party can't serve. Lower values are worse.
type Cause int

// An Unreachable node gets no requests. A CutOff node gets them, but has lost its links to other
// datanodes. A Flapping node has had several outages, and may work at the moment. A replica with
// an AbandonedQuery or a SlowQuery stores writes, but applies none until that query ends.
const (
	StorageFails Cause = iota + 1
	StorageHangs
	StoreUnreachable
	CrashLoop
	AbandonedQuery
	SlowQuery
	Unreachable
	CutOff
	StorageSlow
	Flapping
)

// Party is a datanode, or one of its replicas if Replica is not 0.
type Party struct {
	Node    metasrv.NodeID
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
}

// Finding is a party with a symptom.
type Finding struct {
	Party
	Cause Cause
	// Evidence describes the symptom for operators.
	Evidence string
	// Since and lastSeen are the first and the last judgment with the symptom. For a flapping node,
	// lastSeen is its latest outage.
	Since, lastSeen time.Time
	// Suspect is true if metasrv acts on the finding. A confirmed finding is no suspect if too many
	// nodes have symptoms.
	Suspect, confirmed bool
}

// String returns a clause such as "the disk of node 1 hangs: a test write has waited for 5s".
func (f Finding) String() string {
	storage := fmt.Sprintf("the disk of node %d", f.Node)
	if f.Replica != 0 {
		storage = fmt.Sprintf("the storage of region %s on node %d", f.Region, f.Node)
	}
	switch f.Cause {
	case StorageFails:
		return storage + " fails: " + f.Evidence
	case StorageHangs:
		return storage + " hangs: " + f.Evidence
	case StorageSlow:
		return storage + " is slow: " + f.Evidence
	case AbandonedQuery, SlowQuery:
		return fmt.Sprintf("the writes of region %s on node %d wait behind %s", f.Region, f.Node, f.Evidence)
	case StoreUnreachable:
		return fmt.Sprintf("node %d can't use its shared store: %s", f.Node, f.Evidence)
	case CrashLoop:
		return fmt.Sprintf("node %d keeps crashing: %s", f.Node, f.Evidence)
	case Flapping:
		return fmt.Sprintf("node %d is flapping: %s", f.Node, f.Evidence)
	case Unreachable:
		return fmt.Sprintf("node %d is unreachable: %s", f.Node, f.Evidence)
	default:
		return fmt.Sprintf("node %d is cut off from other datanodes: %s", f.Node, f.Evidence)
	}
}

// Lasted returns how long the symptom has been seen. A probation after it doesn't count.
func (f Finding) Lasted() time.Duration { return max(0, f.lastSeen.Sub(f.Since)) }

// BlocksRequests reports whether requests to the party fail.
func (f Finding) BlocksRequests() bool { return f.Cause != 0 && f.Cause <= Unreachable }

// IsQuery reports whether the party is a replica whose writes wait behind a query.
func (f Finding) IsQuery() bool { return f.Cause == AbandonedQuery || f.Cause == SlowQuery }

// Verdict is the result of Judge. It is immutable. The zero value suspects nobody.
type Verdict struct {
	// Findings has the confirmed findings, the most urgent first.
	Findings []Finding
	// FailedLinks has the failed links between datanodes that no finding explains.
	FailedLinks []Link
	// FailedZoneLinks has the confirmed failures between whole zones. No node is blamed for them.
	FailedZoneLinks []ZoneLink
	// FlappingLinks has the flapping links between datanodes that no finding explains.
	FlappingLinks []Link
	// FailingStores has the shared stores that fail or are slow for most of their datanodes. No
	// node is blamed for them.
	FailingStores []StoreFault
	// FailingUpkeep has the shared stores that serve writes, but in which checkpoints or deletions
	// keep failing. UnsafeStores has the stores that have failed a datanode's test at its start.
	FailingUpkeep, UnsafeStores []StoreFault

	// symptoms also has the findings that are not confirmed yet.
	symptoms   map[Party]Finding
	probations map[Party]probation
	avoided    map[metasrv.NodeID]bool
	flapping   flapping
	zones      zoneVerdict
}

// probation is the time after a suspicion in which other parties are preferred.
type probation struct {
	until  time.Time
	length time.Duration
}

// Of returns the confirmed finding about p or its node. Its Cause is 0 if there is none.
func (v Verdict) Of(p Party) Finding {
	own, node := v.symptoms[p], v.symptoms[Party{Node: p.Node}]
	switch {
	case node.confirmed && (!own.Suspect || node.Suspect && node.Cause <= own.Cause):
		return node
	case own.confirmed:
		return own
	}
	return Finding{}
}

// WorstSymptom returns the worst finding about p or its node, even if it is not confirmed yet.
func (v Verdict) WorstSymptom(p Party) Finding {
	own, node := v.symptoms[p], v.symptoms[Party{Node: p.Node}]
	if own.Cause == 0 || node.Cause != 0 && node.Cause <= own.Cause {
		return node
	}
	return own
}

// OnProbation reports whether p was a suspect a short time ago.
func (v Verdict) OnProbation(p Party, now time.Time) bool { return now.Before(v.probations[p].until) }

// Avoids reports whether a node or one of its replicas is a suspect or on probation.
func (v Verdict) Avoids(node metasrv.NodeID) bool { return v.avoided[node] }

// MaySucceed reports whether the replica p may take over from a leader that runs. leader is the
// finding about that leader, if any.
//
// A node on probation may, because it is better than a suspect. A replica on probation may not, or
// a request that fails on each replica would move the leader for ever.
func (v Verdict) MaySucceed(p Party, leader Finding, now time.Time) bool {
	for _, f := range []Finding{v.symptoms[p], v.symptoms[Party{Node: p.Node}]} {
		if f.Cause != 0 && (f.BlocksRequests() || leader.Cause != 0 && !leader.BlocksRequests()) {
			return false
		}
	}
	return leader.Replica == 0 || !v.OnProbation(p, now)
}
