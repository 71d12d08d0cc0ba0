package client

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// OnRegistered can read the cluster id from the first response, and later heartbeats have it. Run
// ends when another cluster responds, and ignores that response.
func TestHeartbeatClusterIsThatOfTheFirstResponse(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.cluster = 11
		c := dial(t, nil, m.addr)
		known := make(chan uint64, 10)
		cfg := HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, Interval: 20 * time.Millisecond}
		var task *HeartbeatTask
		cfg.OnRegistered = func(uint64) { known <- task.ClusterID() }
		task = NewHeartbeatTask(c, cfg)
		ended := make(chan error, 1)
		go func() { ended <- task.Run(t.Context()) }()
		beats := f.await(t, 4)
		if id := <-known; id != 11 {
			t.Errorf("OnRegistered finds cluster %d", id)
		}
		if first, later := beats[0].GetHeader().GetClusterId(), beats[3].GetHeader().GetClusterId(); first != 0 || later != 11 {
			t.Errorf("the first beat is for cluster %d, a later one for %d", first, later)
		}
		f.set(func() { f.cluster, f.incarnation = 12, 6 })
		err := <-ended
		wantIs(t, err, metasrv.ErrClusterMismatch)
		if want := "metasrv at " + m.addr + " belongs to cluster 12, not to cluster 11"; !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		if task.Incarnation() != 5 || task.ClusterID() != 11 || len(known) != 0 {
			t.Errorf("registered in the other cluster: incarnation %d, cluster %d", task.Incarnation(), task.ClusterID())
		}
	})
}

// Heartbeats have a configured cluster id from the first one on. If a member refuses it, the error
// names the member's cluster, if the member tells it.
func TestHeartbeatClusterIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		responded uint64
		want      string
	}{
		"told":     {12, "belongs to cluster 12, not to cluster 11"},
		"not told": {0, "the request is for cluster 11"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m, f := leaderMember(t)
				f.end = refusal(metasrv.ErrClusterMismatch.With("the request is for cluster 11"))
				m.respond(&metasrvpb.AskLeaderResponse{Header: &metasrvpb.ResponseHeader{ClusterId: c.responded}}, nil)
				task := NewHeartbeatTask(dial(t, nil, m.addr), HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, ClusterID: 11})
				err := task.Run(t.Context())
				wantIs(t, err, metasrv.ErrClusterMismatch)
				if !strings.Contains(err.Error(), c.want) {
					t.Errorf("%v, want %q", err, c.want)
				}
			})
		})
	}
}

// A configured cluster id never changes, whatever members respond.
func TestHeartbeatClusterIsConfigured(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.cluster = 11
		task, _ := beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) { cfg.ClusterID = 11 })
		for i, b := range f.await(t, 2) {
			if id := b.GetHeader().GetClusterId(); id != 11 {
				t.Errorf("beat %d is for cluster %d", i, id)
			}
		}
		if task.ClusterID() != 11 {
			t.Errorf("cluster %d", task.ClusterID())
		}
	})
}

func TestHeartbeatAwaitsOwnCluster(t *testing.T) {
	for name, c := range map[string]struct {
		role metasrvpb.NodeRole
		// incarnation belongs to the other cluster.
		incarnation uint64
		waits       bool
	}{
		"datanode":                 {metasrvpb.NodeRole_NODE_ROLE_DATANODE, 3, true},
		"frontend":                 {metasrvpb.NodeRole_NODE_ROLE_FRONTEND, 0, true},
		"frontend after a restore": {metasrvpb.NodeRole_NODE_ROLE_FRONTEND, 3, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m, f := leaderMember(t)
				f.cluster = 11
				task := NewHeartbeatTask(dial(t, nil, m.addr), HeartbeatConfig{
					Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, NodeInfo: &metasrvpb.NodeInfo{Role: c.role}, AwaitOwnCluster: true, Interval: time.Second,
				})
				ended := make(chan error, 1)
				go func() { ended <- task.Run(t.Context()) }()
				eventually(t, "the node has registered", func() bool { return task.Incarnation() != 0 })
				m.respond(&metasrvpb.AskLeaderResponse{Header: &metasrvpb.ResponseHeader{ClusterId: 12, ClusterIncarnation: c.incarnation}}, nil)
				f.set(func() { f.cluster, f.incarnation = 12, 6 })
				time.Sleep(2 * time.Second)
				if !c.waits {
					wantIs(t, <-ended, metasrv.ErrClusterMismatch)
					return
				}
				f.set(func() { f.cluster, f.incarnation = 11, 7 })
				eventually(t, "the node has registered again", func() bool { return task.Incarnation() == 7 })
			})
		})
	}
}

// Other calls of a waiting node, such as those of its probe, must not bind its client to the other
// cluster.
func TestStartingNodeAwaitsOwnCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.cluster = 12
		m.respond(&metasrvpb.AskLeaderResponse{Header: &metasrvpb.ResponseHeader{ClusterId: 12}}, nil)
		c := dial(t, nil, m.addr)
		task := NewHeartbeatTask(c, HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, ClusterID: 11, AwaitOwnCluster: true})
		go task.Run(t.Context())
		_, err := c.Heartbeat().AskLeader(t.Context(), &metasrvpb.AskLeaderRequest{})
		wantIs(t, err, metasrv.ErrClusterMismatch)
		if time.Sleep(time.Second); task.Incarnation() != 0 {
			t.Fatal("the node has registered in the other cluster")
		}
		f.set(func() { f.cluster = 11 })
		eventually(t, "the node has registered", func() bool { return task.Incarnation() != 0 })
	})
}

// A node without a cluster id of its own names the cluster of its client.
func TestFirstHeartbeatNamesTheClientsCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		c := dial(t, nil, m.addr)
		c.identities.current.Store(&clusterIdentity{cluster: 11})
		go NewHeartbeatTask(c, HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}}).Run(t.Context())
		if got := f.await(t, 1)[0].GetHeader().GetClusterId(); got != 11 {
			t.Errorf("the heartbeat is for cluster %d", got)
		}
	})
}
