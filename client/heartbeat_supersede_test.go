package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestNewerRoleReplacesQueuedOnes(t *testing.T) {
	promote := func(replica, epoch, conf uint64) *metasrvpb.Instruction {
		config := &metasrvpb.RegionConfig{RegionId: 7, LeaderEpoch: epoch, ConfVersion: conf}
		return &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{
			PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: replica, Config: config},
		}}
	}
	flush := &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_FlushRegion{FlushRegion: &metasrvpb.FlushRegion{RegionId: 7, ReplicaId: 1}}}
	w := newInstructionWorker(&HeartbeatTask{})
	for _, i := range []*metasrvpb.Instruction{promote(1, 1, 1), flush, promote(2, 1, 1), promote(1, 2, 1), promote(1, 2, 2)} {
		payload, err := proto.Marshal(i)
		if err != nil {
			t.Fatal(err)
		}
		w.enqueue(payload)
	}
	want := []*metasrvpb.Instruction{flush, promote(2, 1, 1), promote(1, 2, 2)}
	same := func(q queuedInstruction, i *metasrvpb.Instruction) bool { return proto.Equal(q.instruction, i) }
	if !slices.EqualFunc(w.waiting[7], want, same) || len(w.pending) != len(want) {
		t.Errorf("queued: %v, want %v", w.waiting[7], want)
	}
}

func TestPrioritizedRegionsGoFirst(t *testing.T) {
	w := newInstructionWorker(&HeartbeatTask{})
	w.prioritize(4) // before its instruction arrives
	for region := range uint64(5) {
		flush := &metasrvpb.Instruction_FlushRegion{FlushRegion: &metasrvpb.FlushRegion{RegionId: region}}
		payload, err := proto.Marshal(&metasrvpb.Instruction{Instruction: flush})
		if err != nil {
			t.Fatal(err)
		}
		w.enqueue(payload)
	}
	w.prioritize(2)
	for _, want := range []uint64{2, 4, 0, 1, 3} {
		<-w.ready
		if got, _ := w.dequeue(); got != want {
			t.Errorf("region %d is next, want %d", got, want)
		}
		w.prioritize(want) // a running instruction must not start again
	}
}

func TestBulkInstructionsLeaveWorkersFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newInstructionWorker(&HeartbeatTask{})
		send := func(i *metasrvpb.Instruction) {
			payload, err := proto.Marshal(i)
			if err != nil {
				t.Fatal(err)
			}
			w.enqueue(payload)
		}
		promote := func(region, conf uint64, sealed bool) {
			lineage := &metasrvpb.Lineage{Sealed: sealed, Targets: []*metasrvpb.TargetRegion{{}}}
			config := &metasrvpb.RegionConfig{RegionId: region, ConfVersion: conf, Lineage: lineage}
			send(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{PromoteRegion: &metasrvpb.PromoteRegion{Config: config}}})
		}
		started := map[uint64]queuedInstruction{}
		wantStart := func(what string, regions ...uint64) {
			t.Helper()
			if !slices.Equal(w.readyRegions, regions) {
				t.Fatalf("%s: regions %v can start, want %v", what, w.readyRegions, regions)
			}
			for range regions {
				region, next := w.dequeue()
				started[region] = next
			}
		}
		for region := range uint64(50) {
			send(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{RegionId: region}}})
		}
		for range minBacklog {
			w.dequeue()
		}
		promote(60, 1, false)
		promote(61, 1, false)
		promote(62, 1, false)
		wantStart("the backlog", 16, 17)
		promote(60, 2, true)
		w.prioritize(61)
		wantStart("a request and a seal", 61, 60)
		if w.finish(16, started[16]) || !w.finish(60, started[60]) || !w.finish(61, started[61]) {
			t.Error("exactly the seal and the awaited promotion need a heartbeat at once")
		}
		wantStart("a free slot", 18)
		time.Sleep(2 * deferredSlotTime)
		promote(62, 1, false)
		wantStart("hanging drops", 62, 19)
	})
}
