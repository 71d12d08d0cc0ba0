package monitor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestForeignNodesAreBounded(t *testing.T) {
	var f foreignNodes
	now := time.Now()
	for id := range uint64(2 * maxForeignNodes) {
		f.record(9, &metasrvpb.Peer{Id: id, Addr: strings.Repeat("a", 300)}, now)
	}
	if got := f.recent(now); len(got) != maxForeignNodes || got[0].Addr != "" {
		t.Errorf("%d nodes, such as %v", len(got), got[0])
	}
	f.record(9, &metasrvpb.Peer{Id: 1, Addr: "[::1]:1"}, now.Add(time.Minute))
	if got := f.recent(now.Add(health.ForeignNodeTTL)); len(got) != 1 || got[0].Addr != "[::1]:1" {
		t.Errorf("got %v, want only the node that has tried again", got)
	}
}

func TestMergeForeignNodes(t *testing.T) {
	now := time.Now()
	registered := func(addr string, agoMs int64) heartbeat.NodeStatus {
		return heartbeat.NodeStatus{Record: &storagepb.NodeRecord{Peer: &metasrvpb.Peer{Addr: addr}, RegisteredAtMs: now.UnixMilli() - agoMs}}
	}
	got := mergeForeignNodes([]*peerpb.ForeignNode{
		{ClusterId: 9, NodeId: 1, Addr: "old:1", AgeMs: 50},
		{ClusterId: 9, NodeId: 2, Addr: "joined:1", AgeMs: 50},
		{ClusterId: 9, NodeId: 1, Addr: "new:1", AgeMs: 10},
		{ClusterId: 8, NodeId: 1, Addr: "reused:1", AgeMs: 10},
	}, []heartbeat.NodeStatus{registered("joined:1", 20), registered("reused:1", 20)}, now)
	if want := []health.ForeignNode{{Cluster: 8, ID: 1, Addr: "reused:1"}, {Cluster: 9, ID: 1, Addr: "new:1"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
