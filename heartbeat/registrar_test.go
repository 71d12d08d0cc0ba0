package heartbeat

import (
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// A node that connects at the moment at which it is admitted again is known to the tracker.
// Otherwise it would count as silent, and its leases as none.
func TestNodeThatConnectsWhileItIsForgottenIsKnown(t *testing.T) {
	tracker, err := NewTracker(DefaultConfig(), 1, start)
	if err != nil {
		t.Fatal(err)
	}
	unregistered := memory.New(NewApplier()).View()
	for id := metasrv.NodeID(1); id <= 500; id++ {
		silent := []*storagepb.SilentNode{{NodeId: uint64(id)}}
		tracker.nodes.GetOrAdd(id)
		tracker.nodes.Block(id)
		refused, connected := make(chan struct{}), make(chan *nodes.Stream)
		go func() {
			s, err := tracker.nodes.Connect(id, 1, false)
			close(refused)
			for err != nil {
				s, err = tracker.nodes.Connect(id, 1, false)
			}
			connected <- s
		}()
		<-refused
		tracker.Forget(unregistered, silent)
		tracker.UnblockNodes(silent)
		if s := <-connected; tracker.nodes.Get(id) != s.Node {
			t.Fatalf("node %d is connected, and the tracker does not know it", id)
		}
	}
}
