package client

import (
	"cmp"
	"context"
	"maps"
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

// Instructions that come in bulk are deferred if minBacklog others are pending. Only deferredSlots
// of them run at once, so that they don't delay requests. Each holds its slot for at most
// deferredSlotTime.
const (
	minBacklog, deferredSlots = 16, 2
	deferredSlotTime          = time.Second
)

// instructionWorker executes metasrv's instructions. Instructions for the same region run
// sequentially, in arrival order. A newer role of a replica replaces a queued one.
type instructionWorker struct {
	task *HeartbeatTask
	// ready has an element for each of readyRegions. It is sized so that sends never block.
	ready chan struct{}

	mu sync.Mutex
	// readyRegions queues the ids of regions whose next instruction can start.
	readyRegions []uint64
	// deferred queues the regions that wait for a slot. slots has the time at which each was taken.
	deferred []uint64
	slots    map[uint64]time.Time
	// promotionPreferredAt is when a promotion could last go before the rest of deferred.
	promotionPreferredAt time.Time
	// urgent has the prioritized regions, until their next instruction has finished.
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
		task: t, ready: make(chan struct{}, maxQueuedInstructions*t.workerCount()),
		slots: map[uint64]time.Time{}, urgent: map[uint64]bool{},
		pending: map[string]struct{}{}, waiting: map[uint64][]queuedInstruction{},
	}
}

// enqueue queues the instructions of one response. None starts before all are queued, so that their
// seals can share a write.
func (w *instructionWorker) enqueue(payloads ...[]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, payload := range payloads {
		w.add(payload, len(payloads) > minBacklog || len(w.pending) >= minBacklog)
	}
	w.fillSlots()
}

// add decodes and queues an instruction, unless an identical one is queued or running. A
// DemoteRegion is applied to the RegionKeeper immediately. w.mu is held.
func (w *instructionWorker) add(payload []byte, backlog bool) {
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
	} else if open := instruction.GetOpenSharedRegions(); open != nil {
		region = open.GetTable().GetId()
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
	switch bulk := comesInBulk(instruction); {
	case !busy && bulk && backlog && !w.urgent[region]:
		w.deferred = append(w.deferred, region)
	case !busy, !bulk && removeRegion(&w.deferred, region):
		w.markReady(region)
	}
}

// comesInBulk reports whether i is a drop, or a step of a split, a merge or a truncation other than
// the seal. All regions of a table get these at once.
func comesInBulk(i *metasrvpb.Instruction) bool {
	lineage := cmp.Or(i.GetPromoteRegion().GetConfig(), i.GetCatchUpRegion().GetConfig()).GetLineage()
	isNew := slices.ContainsFunc(lineage.GetSources(), func(s *metasrvpb.SourceRegion) bool { return len(s.GetKeptReplicaIds()) > 0 })
	return i.GetDropRegion() != nil || isNew || len(lineage.GetTargets()) > 0 && !lineage.GetSealed()
}

// removeRegion removes region from queue, and reports whether it was there.
func removeRegion(queue *[]uint64, region uint64) bool {
	at := slices.Index(*queue, region)
	if at >= 0 {
		*queue = slices.Delete(*queue, at, at+1)
	}
	return at >= 0
}

// markReady lets the next instruction of a region start. w.mu is held.
func (w *instructionWorker) markReady(region uint64) {
	if w.urgent[region] {
		w.readyRegions = slices.Insert(w.readyRegions, 0, region)
	} else {
		w.readyRegions = append(w.readyRegions, region)
	}
	w.ready <- struct{}{}
}

// fillSlots gives the free slots to deferred regions. w.mu is held.
func (w *instructionWorker) fillSlots() {
	maps.DeleteFunc(w.slots, func(_ uint64, takenAt time.Time) bool { return time.Since(takenAt) > deferredSlotTime })
	isPromotion := func(region uint64) bool { return w.waiting[region][0].instruction.GetPromoteRegion() != nil }
	for len(w.deferred) > 0 && len(w.slots) < deferredSlots {
		region := w.deferred[0]
		// metasrv elects other leaders if a node completes no promotion for the length of a lease.
		if time.Since(w.promotionPreferredAt) > deferredSlotTime/2 {
			region, w.promotionPreferredAt = w.deferred[max(0, slices.IndexFunc(w.deferred, isPromotion))], time.Now()
		}
		removeRegion(&w.deferred, region)
		w.slots[region] = time.Now()
		w.markReady(region)
	}
}

// Prioritize tells the task that a request waits for the role or the first lease of a local
// replica. Its next instruction runs before those for other regions, even if it has not arrived
// yet. Use it if the node splits, merges or truncates tables with many regions.
func (t *HeartbeatTask) Prioritize(region metasrv.RegionID) {
	if w := t.worker.Load(); w != nil && !w.prioritize(uint64(region)) {
		t.Beat()
	}
}

// prioritize makes a region urgent, and reports whether it has a pending instruction.
func (w *instructionWorker) prioritize(region uint64) (busy bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.urgent[region] = true
	if removeRegion(&w.deferred, region) {
		w.markReady(region)
	} else if removeRegion(&w.readyRegions, region) {
		w.readyRegions = slices.Insert(w.readyRegions, 0, region)
	}
	_, busy = w.waiting[region]
	return busy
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
			succeeded := w.execute(ctx, o.instruction)
			if awaited := w.finish(region, o); succeeded && awaited {
				w.task.Beat() // metasrv resends the instruction until it sees the effect
			}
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
// the ready queue. awaited is false if the next regular heartbeat can report the effect. Each
// heartbeat makes metasrv compare the whole table.
func (w *instructionWorker) finish(region uint64, o queuedInstruction) (awaited bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	awaited = len(w.deferred) == 0 || !comesInBulk(o.instruction) || w.urgent[region] && o.instruction.GetPromoteRegion() != nil
	delete(w.pending, o.key)
	delete(w.urgent, region)
	delete(w.slots, region)
	if len(w.waiting[region]) == 0 {
		delete(w.waiting, region)
	} else {
		w.markReady(region)
	}
	w.fillSlots()
	return awaited
}

// execute runs one instruction, and reports whether it has succeeded. A heartbeat reports an error.
func (w *instructionWorker) execute(ctx context.Context, instruction *metasrvpb.Instruction) bool {
	t := w.task
	region, replica := instructionTarget(instruction)
	err := t.cfg.OnInstruction(ctx, instruction)
	if err == nil {
		t.cfg.Keeper.schemaStored(instruction.GetSetSchema())
		return true
	}
	if ctx.Err() != nil {
		return false
	}
	if open := instruction.GetOpenSharedRegions(); open != nil {
		w.replyToOpenShared(open, err)
		return false
	}
	w.reply(region, replica, err)
	return false
}

// reply queues the failure of an instruction for the next heartbeat, and reports whether it is new.
func (w *instructionWorker) reply(region, replica uint64, err error) (isNew bool) {
	t := w.task
	if isNew = w.failures.shouldLog(replica, err.Error(), time.Now()); isNew {
		t.logger.Warn("an instruction has failed", "region_id", metasrv.RegionID(region), "replica_id", replica, "error", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ledger.replies = append(t.ledger.replies, &metasrvpb.InstructionReply{
		RegionId: region, ReplicaId: replica, Error: heartbeatErrorText(err),
	})
	return isNew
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
