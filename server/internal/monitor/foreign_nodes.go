package monitor

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// maxForeignNodes is how many datanodes of other clusters a member remembers.
const maxForeignNodes = 1000

// printableAddr matches an address that a message may quote. Refused heartbeats are not validated.
var printableAddr = regexp.MustCompile(`^[\w.:%\[\]-]{1,260}$`)

// foreignNodes remembers the refused datanodes of other clusters. The zero value is ready, and is
// safe for concurrent use.
type foreignNodes struct {
	mu       sync.Mutex
	refusals map[foreignNodeKey]refusal
}

type foreignNodeKey struct{ cluster, node uint64 }

type refusal struct {
	addr string
	at   time.Time
}

func (f *foreignNodes) record(cluster uint64, peer *metasrvpb.Peer, now time.Time) {
	latest := refusal{at: now}
	if printableAddr.MatchString(peer.GetAddr()) {
		latest.addr = strings.Clone(peer.GetAddr())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refusals == nil {
		f.refusals = map[foreignNodeKey]refusal{}
	}
	key := foreignNodeKey{cluster, peer.GetId()}
	if _, known := f.refusals[key]; known || len(f.refusals) < maxForeignNodes {
		f.refusals[key] = latest
	}
}

// recent returns the datanodes that were refused within health.ForeignNodeTTL, and forgets the
// others.
func (f *foreignNodes) recent(now time.Time) (nodes []*peerpb.ForeignNode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.refusals, func(_ foreignNodeKey, r refusal) bool { return now.Sub(r.at) >= health.ForeignNodeTTL })
	for key, r := range f.refusals {
		nodes = append(nodes, &peerpb.ForeignNode{ClusterId: key.cluster, NodeId: key.node, Addr: r.addr, AgeMs: uint64(max(0, now.Sub(r.at).Milliseconds()))})
	}
	return nodes
}

// RecordClusterMismatch remembers the sender of a refused heartbeat, if it is a datanode of another
// cluster. Followers refuse such heartbeats too, so the sender may never reach the metasrv leader.
func (m *Monitor) RecordClusterMismatch(beat *metasrvpb.HeartbeatRequest) {
	cluster := beat.GetHeader().GetClusterId()
	if cluster != 0 && cluster != m.member.Status().ClusterID && beat.GetNode().GetRole() != metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
		m.foreign.record(cluster, beat.GetPeer(), time.Now())
	}
}

// foreignNodeProblems returns a problem if any member has refused datanodes of another cluster.
func foreignNodeProblems(s *snapshot) []health.Problem {
	reported := slices.Clone(s.foreignNodes)
	for _, other := range s.members {
		reported = append(reported, other.Report.GetForeignNodes()...)
	}
	if len(reported) == 0 {
		return nil
	}
	nodes := mergeForeignNodes(reported, s.nodes, s.now)
	if len(nodes) == 0 {
		return nil
	}
	return []health.Problem{health.DatanodesOfOtherCluster(s.status.ClusterID, nodes, hasTables(s.view))}
}

// mergeForeignNodes returns each reported datanode once, with its latest address, sorted by cluster
// and id. It omits a datanode at whose address one of the own nodes has registered since.
func mergeForeignNodes(reported []*peerpb.ForeignNode, own []heartbeat.NodeStatus, now time.Time) (nodes []health.ForeignNode) {
	registeredMs := map[string]int64{}
	for _, n := range own {
		addr := n.Record.GetPeer().GetAddr()
		registeredMs[addr] = max(registeredMs[addr], n.Record.GetRegisteredAtMs())
	}
	slices.SortFunc(reported, func(a, b *peerpb.ForeignNode) int {
		return cmp.Or(cmp.Compare(a.ClusterId, b.ClusterId), cmp.Compare(a.NodeId, b.NodeId), cmp.Compare(a.AgeMs, b.AgeMs))
	})
	for _, n := range slices.CompactFunc(reported, func(a, b *peerpb.ForeignNode) bool { return a.ClusterId == b.ClusterId && a.NodeId == b.NodeId }) {
		if registeredMs[n.Addr] <= now.UnixMilli()-int64(n.AgeMs) {
			nodes = append(nodes, health.ForeignNode{Cluster: n.ClusterId, ID: metasrv.NodeID(n.NodeId), Addr: n.Addr})
		}
	}
	return nodes
}

func hasTables(view state.View) bool {
	for range router.Tables(view) { //nolint:errcheck // a table that can't be read counts, too
		return true
	}
	return false
}
