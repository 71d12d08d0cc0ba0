package client

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxInstructions is the maximum number of different instructions in the queue for each worker.
// Further instructions are dropped, because metasrv repeats them.
const maxInstructions = 1024

// instructionWorker executes instructions. Instructions for the same region run one after the
// other, in their order.
type instructionWorker struct {
	task *HeartbeatTask
	// ready has the regions whose next instruction may start. Its capacity is enough for all
	// regions.
	ready chan uint64

	mu sync.Mutex
	// pending has the encodings of all instructions that wait or run.
	pending map[string]struct{}
	// waiting has the instructions that have not started, by region. A region without waiting
	// instructions stays in the map while its last instruction runs.
	waiting map[uint64][]queuedInstruction

	failures instructionFailures
}

// queuedInstruction is an instruction with its encoding. The encoding identifies the instruction.
type queuedInstruction struct {
	key         string
	instruction *metasrvpb.Instruction
}

func newInstructionWorker(t *HeartbeatTask) *instructionWorker {
	return &instructionWorker{
		task: t, ready: make(chan uint64, maxInstructions*t.workers()),
		pending: map[string]struct{}{}, waiting: map[uint64][]queuedInstruction{},
	}
}

// enqueue queues an encoded instruction, unless the same instruction waits or runs already. A
// DemoteRegion ends the leadership in the keeper at once.
func (w *instructionWorker) enqueue(payload []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := string(payload)
	if _, ok := w.pending[key]; ok {
		return
	}
	instruction := &metasrvpb.Instruction{}
	if err := proto.Unmarshal(payload, instruction); err != nil {
		w.task.logger.Error("an instruction was not understood", "error", err)
		return
	}
	if demote := instruction.GetDemoteRegion(); demote != nil && w.task.cfg.Keeper != nil {
		w.task.cfg.Keeper.demote(demote)
	}
	if len(w.pending) == cap(w.ready) {
		return
	}
	region, _ := instructionTarget(instruction)
	before, busy := w.waiting[region]
	w.pending[key], w.waiting[region] = struct{}{}, append(before, queuedInstruction{key, instruction})
	if !busy {
		w.ready <- region
	}
}

// run executes instructions until ctx ends. Several goroutines may call run at the same time.
func (w *instructionWorker) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case region := <-w.ready:
			if ctx.Err() != nil {
				return
			}
			o := w.take(region)
			w.execute(ctx, o.instruction)
			w.done(region, o)
		}
	}
}

// take returns the first instruction for a region. No other worker gets the region until done is
// called.
func (w *instructionWorker) take(region uint64) queuedInstruction {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := w.waiting[region][0]
	w.waiting[region] = w.waiting[region][1:]
	return first
}

// done records that an instruction has ended. The next instruction for the region queues behind the
// other regions.
func (w *instructionWorker) done(region uint64, o queuedInstruction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, o.key)
	if len(w.waiting[region]) == 0 {
		delete(w.waiting, region)
		return
	}
	w.ready <- region
}

// execute runs one instruction and makes sure that metasrv learns the result.
func (w *instructionWorker) execute(ctx context.Context, instruction *metasrvpb.Instruction) {
	t := w.task
	region, replica := instructionTarget(instruction)
	err := t.cfg.OnInstruction(ctx, instruction)
	if err == nil {
		// metasrv repeats the instruction until a report shows its effect.
		t.Beat()
		return
	}
	if ctx.Err() != nil {
		return
	}
	if w.failures.isNew(replica, err.Error(), time.Now()) {
		t.logger.Warn("an instruction has failed", "region_id", region, "replica_id", replica, "error", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ledger.replies = append(t.ledger.replies, &metasrvpb.InstructionReply{
		RegionId: region, ReplicaId: replica, Error: err.Error(),
	})
}

// instructionTarget returns the region and the replica of an instruction. It returns zeros if the
// instruction has none or is unknown to this version.
func instructionTarget(instruction *metasrvpb.Instruction) (region, replica uint64) {
	switch i := instruction.GetInstruction().(type) {
	case *metasrvpb.Instruction_DropRegion:
		return i.DropRegion.GetRegionId(), i.DropRegion.GetReplicaId()
	case *metasrvpb.Instruction_CloseRegion:
		return i.CloseRegion.GetRegionId(), i.CloseRegion.GetReplicaId()
	case *metasrvpb.Instruction_FlushRegion:
		return i.FlushRegion.GetRegionId(), i.FlushRegion.GetReplicaId()
	case *metasrvpb.Instruction_OpenRegion:
		return i.OpenRegion.GetConfig().GetRegionId(), i.OpenRegion.GetReplicaId()
	case *metasrvpb.Instruction_PromoteRegion:
		return i.PromoteRegion.GetConfig().GetRegionId(), i.PromoteRegion.GetReplicaId()
	case *metasrvpb.Instruction_DemoteRegion:
		return i.DemoteRegion.GetConfig().GetRegionId(), i.DemoteRegion.GetReplicaId()
	case *metasrvpb.Instruction_CatchUpRegion:
		return i.CatchUpRegion.GetConfig().GetRegionId(), i.CatchUpRegion.GetReplicaId()
	case *metasrvpb.Instruction_AddLearner:
		return i.AddLearner.GetConfig().GetRegionId(), i.AddLearner.GetReplicaId()
	}
	return 0, 0
}
