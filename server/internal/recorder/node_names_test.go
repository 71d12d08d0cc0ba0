package recorder

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/events"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/failover"
)

func namedNode() *storagepb.NodeRecord {
	return &storagepb.NodeRecord{
		Peer: &metasrvpb.Peer{Id: 7, Addr: "10.0.0.7:4001"},
		Info: &metasrvpb.NodeInfo{Labels: map[string]string{"name": "db-2", "zone": "a"}},
	}
}

// beginTermWithNamedNode returns a Recorder of a cluster in which namedNode is registered.
func beginTermWithNamedNode(t *testing.T) *Recorder {
	t.Helper()
	r := beginTerm(t, newNode(events.MinVersion))
	cmd := &storagepb.RegisterNode{Peer: namedNode().Peer, Info: namedNode().Info}
	if err := r.term.Propose(t.Context(), storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, cmd); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEventOfARegistrationHasTheNameOnce(t *testing.T) {
	r := beginTermWithNamedNode(t)
	wantMessages(t, stored(t, r, events.Filter{KindPrefix: "node_joined"}), "node 7 (db-2) in zone a joined at 10.0.0.7:4001")
}

func TestFailoverHasTheNameOfTheNode(t *testing.T) {
	r := beginTermWithNamedNode(t)
	now := time.Now()
	r.TookOver(failover.Takeover{Node: 7, Cause: failover.NodeSilent, Began: now, Ended: now})
	wantMessages(t, stored(t, r, events.Filter{KindPrefix: "failover"}), "0 regions of 0 tables failed over from node 7 (db-2), 0s after its last heartbeat")
}

func TestRemovedNodeKeepsItsName(t *testing.T) {
	r := beginTerm(t, newNode(events.MinVersion))
	r.queue.add(registrationEvents(namedNode(), nil)[0])
	wantMessages(t, stored(t, r, events.Filter{KindPrefix: "node_removed"}), "node 7 (db-2) in zone a was removed")
}

func TestTablesAreNotTakenForNodes(t *testing.T) {
	r := beginTermWithNamedNode(t)
	r.queue.add(newEvent(classTable, "test", "table node 7 was created"))
	r.queue.add(newEvent(classNode, "test", "node 7 handed over. Tables: node 7").withNodes(7))
	wantMessages(t, stored(t, r, events.Filter{KindPrefix: "test"}), "table node 7 was created", "node 7 (db-2) handed over. Tables: node 7")
}
