package client

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// groupKeeperAt is the keeper of node 1 with a clock that the test sets.
type groupKeeperAt struct {
	*GroupKeeper
	clock time.Duration
}

func newGroupKeeperAt() *groupKeeperAt {
	k := &groupKeeperAt{GroupKeeper: NewGroupKeeper(), clock: time.Hour}
	k.now = func() time.Duration { return k.clock }
	return k
}

// ask sends a heartbeat that reports the given followers as in sync.
func (k *groupKeeperAt) ask(inSync ...uint64) (groupLeaseRequest, *metasrvpb.HeartbeatRequest) {
	request := &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1}, Group: &metasrvpb.GroupReport{}}
	for _, id := range inSync {
		request.ReplicaStats = append(request.ReplicaStats, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: id}, InSync: true})
	}
	return k.fillHeartbeat(request), request
}

// writtenBy returns the status of a group with the nodes 1, 2 and 3. inSync has the nodes that are
// in sync.
func writtenBy(writer, epoch, version uint64, granted time.Duration, inSync ...uint64) *metasrvpb.GroupStatus {
	status := &metasrvpb.GroupStatus{
		Name: "g", Epoch: epoch, Version: version, Writer: &metasrvpb.Peer{Id: writer}, LeaseMs: uint64(granted.Milliseconds()),
	}
	for id := uint64(1); id <= 3; id++ {
		status.Members = append(status.Members, &metasrvpb.GroupMember{Peer: &metasrvpb.Peer{Id: id}, InSync: id == writer || slices.Contains(inSync, id)})
	}
	return status
}

// writing returns the keeper of a writer in epoch 1, at version 4 of the group. Its lease has just
// begun, and node 2 is in sync.
func writing(t *testing.T) *groupKeeperAt {
	t.Helper()
	k := newGroupKeeperAt()
	first, _ := k.ask()
	k.handleResponse(first, writtenBy(1, 1, 4, 0, 2))
	k.Lead(1)
	beat, request := k.ask(2)
	if !request.IsLeader || request.GetGroup().GetEpoch() != 1 || request.GetGroup().GetVersion() != 4 {
		t.Fatalf("reported %v", request)
	}
	k.handleResponse(beat, writtenBy(1, 1, 4, lease, 2))
	k.want(t, nil, 2)
	return k
}

// want begins and ends a write that the given followers have stored.
func (k *groupKeeperAt) want(t *testing.T, want error, stored ...uint64) {
	t.Helper()
	w, err := k.BeginWrite()
	if err == nil {
		err = w.End(stored)
	}
	if want != nil {
		wantIs(t, err, want)
		return
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestGroupKeeperLease(t *testing.T) {
	k := newGroupKeeperAt()
	k.want(t, metasrv.ErrNotGroupWriter)
	k.Lead(1) // no status has named this node
	k.want(t, metasrv.ErrNotGroupWriter)
	k = writing(t)
	k.clock += lease - 1
	k.want(t, nil, 2)
	w, err := k.BeginWrite()
	if err != nil || w.Epoch() != 1 {
		t.Fatal(w.Epoch(), err)
	}
	// Rule 16 of docs/correctness.md: the process is suspended between the check before a write and
	// its acknowledgement.
	k.clock++
	wantIs(t, w.End([]uint64{2}), metasrv.ErrOutcomeUnknown)
	k.want(t, metasrv.ErrNoLease)
}

// Rule 18 of docs/correctness.md: the lease counts from the moment when the request was sent. It
// covers only a term that the request reported.
func TestGroupKeeperGrantCoversWhatWasReported(t *testing.T) {
	k := newGroupKeeperAt()
	early, _ := k.ask()
	k.handleResponse(early, writtenBy(1, 1, 4, 0))
	k.Lead(1)
	k.handleResponse(early, writtenBy(1, 1, 4, lease))
	k.want(t, metasrv.ErrNoLease)
	beat, _ := k.ask()
	k.clock += lease - 1
	k.handleResponse(beat, writtenBy(1, 1, 4, lease))
	k.want(t, nil)
	k.clock++
	k.want(t, metasrv.ErrNoLease)

	// A lease from an earlier epoch does not cover a later one.
	k.handleResponse(beat, writtenBy(2, 2, 5, 0))
	k.handleResponse(beat, writtenBy(1, 3, 6, 0))
	k.Lead(3)
	k.clock -= lease / 2
	k.handleResponse(beat, writtenBy(1, 3, 6, lease))
	k.want(t, metasrv.ErrNoLease)
}

// A new lease replaces the previous one, even if the previous one would have lasted longer. A lease
// for an earlier request is ignored.
func TestGroupKeeperTakesAShorterLease(t *testing.T) {
	k := writing(t)
	early, _ := k.ask()
	k.handleResponse(early, writtenBy(1, 1, 4, time.Hour))
	k.clock += lease
	k.want(t, nil, 2)
	late, _ := k.ask()
	for _, response := range []struct {
		to     groupLeaseRequest
		length time.Duration
		taken  bool
	}{{late, 0, false}, {late, lease, true}, {early, time.Hour, false}} {
		if _, taken := k.handleResponse(response.to, writtenBy(1, 1, 4, response.length)); taken != response.taken {
			t.Errorf("a lease of %s is taken: %t", response.length, taken)
		}
	}
	k.clock += lease - 1
	k.want(t, nil, 2)
	k.clock++
	k.want(t, metasrv.ErrNoLease)
}

func TestGroupKeeperStops(t *testing.T) {
	for name, status := range map[string]*metasrvpb.GroupStatus{
		"another writer": writtenBy(2, 2, 5, 0),
		"another epoch":  writtenBy(1, 2, 5, lease),
		"handing over":   {Name: "g", Epoch: 1, Version: 5, Writer: &metasrvpb.Peer{Id: 1}, HandingOver: true, LeaseMs: 3000},
	} {
		t.Run(name, func(t *testing.T) {
			k := writing(t)
			w, err := k.BeginWrite()
			if err != nil {
				t.Fatal(err)
			}
			beat, _ := k.ask(2)
			if changed, _ := k.handleResponse(beat, status); !changed {
				t.Error("that is news")
			}
			wantIs(t, w.End([]uint64{2}), metasrv.ErrOutcomeUnknown)
			k.want(t, metasrv.ErrNotGroupWriter)
			k.Lead(1) // the callback for an earlier status
			k.want(t, metasrv.ErrNotGroupWriter)
			if _, request := k.ask(2); request.IsLeader || request.GetGroup().GetVersion() != 5 {
				t.Errorf("reports %v", request)
			}
			// A late response to an earlier heartbeat does not restore the term.
			k.handleResponse(beat, writtenBy(1, 1, 4, lease, 2))
			k.want(t, metasrv.ErrNotGroupWriter)
		})
	}
	k := writing(t)
	k.Stop()
	k.want(t, metasrv.ErrNotGroupWriter)
}

// Rule 19 of docs/correctness.md: a follower must store each write from the request to add it until
// the result is known. It must also do so until its removal is committed.
func TestGroupKeeperInSyncSet(t *testing.T) {
	k := writing(t)
	need := func(nodes ...uint64) {
		t.Helper()
		if got := k.InSync(); !slices.Equal(got, nodes) {
			t.Fatalf("%v must store a write, want %v", got, nodes)
		}
		k.want(t, metasrv.ErrNodeNotInSync)
		k.want(t, nil, nodes...)
	}
	need(2)
	k.Require(3)
	need(2, 3)
	grow, _ := k.ask(2, 3)
	k.Waive(3)
	need(2, 3)
	shrink, _ := k.ask(2)
	k.handleResponse(grow, writtenBy(1, 1, 5, lease, 2, 3))
	need(2, 3)
	k.handleResponse(shrink, writtenBy(1, 1, 5, lease, 2, 3)) // not executed, because it was based on version 4
	need(2, 3)
	again, _ := k.ask(2)
	need(2, 3)
	k.handleResponse(again, writtenBy(1, 1, 6, lease, 2))
	need(2)
	// metasrv may still execute a request without a response, whatever arrives later on this stream
	// or another one.
	lost, _ := k.ask(2, 3)
	need(2, 3)
	k.handleResponse(again, writtenBy(1, 1, 6, lease, 2))
	need(2, 3)
	k.handleResponse(lost, writtenBy(1, 1, 6, lease, 2))
	need(2)
}

// A new address of a node doesn't raise the version of its group. A late response must not bring
// the old address back.
func TestGroupKeeperLearnsNewAddresses(t *testing.T) {
	k := writing(t)
	late, _ := k.ask(2)
	beat, _ := k.ask(2)
	moved := writtenBy(1, 1, 4, lease, 2)
	moved.Members[2].Peer.Addr = "new:4001"
	changed, _ := k.handleResponse(beat, moved)
	again, _ := k.handleResponse(late, writtenBy(1, 1, 4, lease, 2))
	if !changed || again || k.status.GetMembers()[2].GetPeer().GetAddr() != "new:4001" {
		t.Errorf("the status is %v", k.status)
	}
}
