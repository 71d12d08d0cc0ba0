package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxQueuedInstructions is the instruction queue's capacity per worker. Dropping the excess is
// safe, because metasrv resends instructions.
const maxQueuedInstructions = 1024

// instructionWorker executes metasrv's instructions. Instructions for the same region run
// sequentially, in arrival order. A newer role of a replica replaces a queued one.
type instructionWorker struct {
	task *HeartbeatTask
	// ready has an element for each of readyRegions. It is sized so that sends never block.
	ready chan struct{}

	mu sync.Mutex
	// readyRegions queues the ids of regions whose next instruction can start.
	readyRegions []uint64
	// urgent has the regions that were prioritized before their instruction arrived.
	urgent map[uint64]bool
	// pending holds the serialized form of each queued or running instruction, for deduplication.
	pending map[string]struct{}
	// waiting holds each region's queue of unstarted instructions. An empty queue stays in the map
	// while the region's last instruction runs.
	waiting map[uint64][]queuedInstruction

	failures failureLogThrottle
}

// queuedInstruction is an instruction with its serialized form, which is the deduplication key.
type queuedInstruction struct {
	key         string
	instruction *metasrvpb.Instruction
}

func newInstructionWorker(t *HeartbeatTask) *instructionWorker {
	return &instructionWorker{
		task: t, ready: make(chan struct{}, maxQueuedInstructions*t.workerCount()), urgent: map[uint64]bool{},
		pending: map[string]struct{}{}, waiting: map[uint64][]queuedInstruction{},
	}
}

// enqueue decodes and queues an instruction, unless an identical one is queued or running. A
// DemoteRegion is applied to the RegionKeeper immediately.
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
	w.task.cfg.Keeper.schemaArrived(instruction.GetSetSchema())
	if queued := w.task.cfg.OnInstructionQueued; queued != nil {
		queued(instruction)
	}
	if len(w.pending) == cap(w.ready) {
		return
	}
	region, _ := instructionTarget(instruction)
	if set := instruction.GetSetSchema(); set != nil {
		region = set.GetTableId() // a queue for each table: no region has so low an id
	}
	before, busy := w.waiting[region]
	before = slices.DeleteFunc(before, func(old queuedInstruction) bool {
		if !supersedes(instruction, old.instruction) {
			return false
		}
		delete(w.pending, old.key)
		return true
	})
	w.pending[key], w.waiting[region] = struct{}{}, append(before, queuedInstruction{key, instruction})
	if !busy {
		w.markReady(region)
	}
}

// markReady lets the next instruction of a region start. w.mu is held.
func (w *instructionWorker) markReady(region uint64) {
	if w.urgent[region] {
		delete(w.urgent, region)
		w.readyRegions = slices.Insert(w.readyRegions, 0, region)
	} else {
		w.readyRegions = append(w.readyRegions, region)
	}
	w.ready <- struct{}{}
}

// Prioritize lets the next instruction for a local replica run before the instructions for other
// regions, even if it has not arrived yet. Call it when a request waits for that instruction.
func (t *HeartbeatTask) Prioritize(region metasrv.RegionID) {
	if w := t.worker.Load(); w != nil {
		w.prioritize(uint64(region))
	}
}

func (w *instructionWorker) prioritize(region uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, busy := w.waiting[region]; !busy {
		w.urgent[region] = true
	} else if at := slices.Index(w.readyRegions, region); at > 0 {
		copy(w.readyRegions[1:], w.readyRegions[:at])
		w.readyRegions[0] = region
	}
}

// supersedes reports whether both instructions give one replica a role, and next has the newer
// configuration.
func supersedes(next, old *metasrvpb.Instruction) bool {
	_, nextReplica := instructionTarget(next)
	_, oldReplica := instructionTarget(old)
	a, b := roleConfig(next), roleConfig(old)
	return a != nil && b != nil && nextReplica == oldReplica &&
		cmp.Or(cmp.Compare(a.GetLeaderEpoch(), b.GetLeaderEpoch()), cmp.Compare(a.GetConfVersion(), b.GetConfVersion())) > 0
}

func roleConfig(i *metasrvpb.Instruction) *metasrvpb.RegionConfig {
	return cmp.Or(i.GetPromoteRegion().GetConfig(), i.GetDemoteRegion().GetConfig(), i.GetCatchUpRegion().GetConfig())
}

// run executes queued instructions until ctx is done. Several goroutines may call it concurrently.
func (w *instructionWorker) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.ready:
			if ctx.Err() != nil {
				return
			}
			region, o := w.dequeue()
			w.execute(ctx, o.instruction)
			w.finish(region, o)
		}
	}
}

// dequeue removes and returns the next instruction. No other instruction for its region
// starts until the caller calls finish.
func (w *instructionWorker) dequeue() (region uint64, _ queuedInstruction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	region, w.readyRegions = w.readyRegions[0], w.readyRegions[1:]
	first := w.waiting[region][0]
	w.waiting[region] = w.waiting[region][1:]
	return region, first
}

// finish marks an instruction as finished. If region has more instructions, it goes to the back of
// the ready queue.
func (w *instructionWorker) finish(region uint64, o queuedInstruction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, o.key)
	if len(w.waiting[region]) == 0 {
		delete(w.waiting, region)
		return
	}
	w.markReady(region)
}

// execute runs one instruction and arranges for a heartbeat to report the result.
func (w *instructionWorker) execute(ctx context.Context, instruction *metasrvpb.Instruction) {
	t := w.task
	region, replica := instructionTarget(instruction)
	err := t.cfg.OnInstruction(ctx, instruction)
	if err == nil {
		t.cfg.Keeper.schemaStored(instruction.GetSetSchema())
		// Send a heartbeat right away, because metasrv resends the instruction until it sees the
		// effect.
		t.Beat()
		return
	}
	if ctx.Err() != nil {
		return
	}
	if w.failures.shouldLog(replica, err.Error(), time.Now()) {
		t.logger.Warn("an instruction has failed", "region_id", region, "replica_id", replica, "error", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ledger.replies = append(t.ledger.replies, &metasrvpb.InstructionReply{
		RegionId: region, ReplicaId: replica, Error: err.Error(),
	})
}

// instructionTarget returns the region id and replica id that instruction applies to, or zeros if
// it has no target or is of an unknown type.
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
