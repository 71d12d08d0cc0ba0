package replicated

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// The follower has entries of the epochs 1 1 2 2, and has applied the first.
func TestAppend(t *testing.T) {
	request := func(epoch uint64, previous datanode.Position, complete bool, epochs ...uint64) *datanodepb.AppendRequest {
		r := &datanodepb.AppendRequest{
			Route: &datanode.Route{LeaderEpoch: epoch}, PreviousEpoch: previous.Epoch, PreviousSequence: previous.Seq, Complete: complete, CommittedSequence: 1,
		}
		for _, e := range epochs {
			r.Entries = append(r.Entries, &datanodepb.Entry{Epoch: e})
		}
		return r
	}
	at := func(epoch, seq uint64) datanode.Position { return datanode.Position{Epoch: epoch, Seq: seq} }
	for name, c := range map[string]struct {
		request *datanodepb.AppendRequest
		want    string
		end     datanode.Position
	}{
		"overlap":          {request(2, at(2, 3), true, 2, 2), "ack{log_epoch:2 log_sequence:5}", at(2, 5)},
		"late request":     {request(2, at(1, 2), true), "ack{log_epoch:2 log_sequence:4}", at(2, 4)},
		"gap":              {request(2, at(2, 6), true), "retry_sequence:4", at(2, 4)},
		"known part":       {request(3, at(1, 1), false, 1), "ack{log_epoch:1 log_sequence:2}", at(2, 4)},
		"shorter leader":   {request(3, at(2, 3), true), "ack{log_epoch:2 log_sequence:3}", at(2, 3)},
		"other previous":   {request(3, at(3, 3), true), "retry_sequence:1", at(2, 4)},
		"conflict":         {request(3, at(1, 1), false, 1, 3), "ack{log_epoch:3 log_sequence:3}", at(3, 3)},
		"applied conflict": {request(3, at(0, 0), true, 3), "needs_snapshot:true", at(2, 4)},
	} {
		r := newLocalNode(t, countersProgram(1<<20)).replica(1)
		_, err := r.append(request(2, at(0, 0), true, 1, 1, 2, 2))
		got, failed := r.append(c.request)
		want := &datanodepb.AppendResponse{}
		if err := errors.Join(err, failed, prototext.Unmarshal([]byte(c.want), want), r.Close()); err != nil || !proto.Equal(got, want) || r.LogEnd() != c.end {
			t.Errorf("%s: got %v, %v, and the log ends at %v", name, got, err, r.LogEnd())
		}
	}
}

// gatedCounters takes a snapshot for each value on its gate.
type gatedCounters struct {
	counters
	gate chan struct{}
}

func (g gatedCounters) Snapshot(w io.Writer) error {
	<-g.gate
	return g.counters.Snapshot(w)
}

// Each entry is from another leader, whose clock is an hour ahead. The last one is a retry.
func TestFollowerStoresDuringASnapshotAndKnowsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := gatedCounters{counters{}, make(chan struct{}, 1)}
		machine.gate <- struct{}{}
		r, err := newLocalNode(t, memoryProgram(1, func(datanode.ReplicaInfo) gatedCounters { return machine })).tryReplica(1)
		for n := uint64(1); n <= 3 && err == nil; n++ {
			_, err = r.append(&datanodepb.AppendRequest{
				Route: &datanode.Route{LeaderEpoch: n}, PreviousEpoch: n - 1, PreviousSequence: n - 1, CommittedSequence: n,
				Entries: []*datanodepb.Entry{{Epoch: n, Key: []byte("key"), WriteId: []byte{byte(n % 2)}, TimeMs: int64(n) * time.Hour.Milliseconds()}},
			})
			synctest.Wait()
		}
		during := r.applied().Seq < 3
		close(machine.gate)
		if err := errors.Join(err, r.applyThrough(r.ctx, datanode.Position{Epoch: 3, Seq: 3}), r.Close()); err != nil || !during || machine.counters["key"] != 2 {
			t.Errorf("got %v, %v; a snapshot was in progress: %t", machine.counters, err, during)
		}
	})
}

// append does what service.Append does to a replica.
func (r *replica) append(request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	resp, err := r.receive(request, request.GetEntries())
	if resp.GetAck() == nil || err != nil {
		return resp, err
	}
	return resp, r.applySome()
}
