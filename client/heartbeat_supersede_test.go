package client

import (
	"slices"
	"testing"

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
