package datanode

import (
	"cmp"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// minSealBatch is the number of seals from which they share a write. Fewer are stored in parallel,
// each with its replica.
const minSealBatch = instructionWorkers

// Seal stands for a configuration that differs from the previous version only in being sealed.
type Seal struct {
	Region      metasrv.RegionID  `json:"region_id"`
	Replica     metasrv.ReplicaID `json:"replica_id"`
	Epoch       uint64            `json:"leader_epoch"`
	ConfVersion uint64            `json:"conf_version"`
}

// SealStore stores the seals of many replicas in one write, on their disk. Folder implements it.
type SealStore interface {
	// Seals returns the stored seals. The caller must not modify them.
	Seals() []Seal
	// SetSeals replaces all seals atomically and durably.
	SetSeals(seals []Seal) error
}

// follows reports whether the seal is the next configuration of a replica.
func (s Seal) follows(state ReplicaState) bool {
	return s.Replica == state.ID && s.Epoch == state.Epoch && s.ConfVersion == state.ConfVersion+1 &&
		s.Epoch == state.Config.GetLeaderEpoch() && len(state.Config.GetLineage().GetTargets()) > 0
}

// applyTo returns the Assignment that the seal makes of a.
func (s Seal) applyTo(a Assignment) Assignment {
	a.ConfVersion, a.Config = s.ConfVersion, proto.CloneOf(a.Config)
	a.Config.ConfVersion, a.Config.Lineage.Sealed = s.ConfVersion, true
	return a
}

// sealBatch has the seals that are in the SealStore, or are about to be.
type sealBatch struct {
	replicas Store
	// store may be nil. The batch then stays empty.
	store SealStore
	// writeMu serializes SetSeals. It is locked before mu.
	writeMu sync.Mutex

	mu       sync.RWMutex
	byRegion map[metasrv.RegionID]batchedSeal
}

type batchedSeal struct {
	Seal
	// sealed caches applyTo. It is nil for a seal of an earlier process.
	sealed *Assignment
	// A stored seal becomes active once no write of its region is in progress.
	stored, active bool
}

func newSealBatch(replicas Store, store SealStore) *sealBatch {
	b := &sealBatch{replicas: replicas, store: store, byRegion: map[metasrv.RegionID]batchedSeal{}}
	if store != nil {
		for _, s := range store.Seals() {
			b.byRegion[s.Region] = batchedSeal{Seal: s, stored: true, active: true}
		}
	}
	return b
}

func (b *sealBatch) get(id metasrv.RegionID) batchedSeal {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.byRegion[id]
}

func (b *sealBatch) list() (seals []Seal) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, s := range b.byRegion {
		seals = append(seals, s.Seal)
	}
	return seals
}

// update changes the entry of seal, and reports whether there is one.
func (b *sealBatch) update(seal Seal, change func(*batchedSeal)) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.byRegion[seal.Region]
	if s.Seal != seal {
		return false
	}
	change(&s)
	b.byRegion[seal.Region] = s
	return true
}

// state is Store.State with the active seal of the region.
func (b *sealBatch) state(id metasrv.RegionID) (ReplicaState, bool) {
	s := b.get(id) // first, so that a sealed leader's state has the final end of its log
	state, ok := b.replicas.State(id)
	switch {
	case !s.active || !s.follows(state):
	case s.sealed != nil:
		state.Assignment = *s.sealed
	default:
		state.Assignment = s.applyTo(state.Assignment)
	}
	return state, ok
}

// add includes a queued instruction in the next write, if it only seals a replica.
func (b *sealBatch) add(instruction *metasrvpb.Instruction) {
	promote, catchUp := instruction.GetPromoteRegion(), instruction.GetCatchUpRegion()
	config := cmp.Or(promote.GetConfig(), catchUp.GetConfig())
	if b.store == nil || !config.GetLineage().GetSealed() {
		return
	}
	replica := metasrv.ReplicaID(cmp.Or(promote.GetReplicaId(), catchUp.GetReplicaId()))
	a := assignmentIn(config, replica)
	seal := Seal{Region: metasrv.RegionID(config.GetRegionId()), Replica: replica, Epoch: a.Epoch, ConfVersion: a.ConfVersion}
	state, _ := b.replicas.State(seal.Region)
	if b.get(seal.Region).Seal == seal || !seal.follows(state) || !a.equal(seal.applyTo(state.Assignment)) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.byRegion[seal.Region] = batchedSeal{Seal: seal, sealed: &a}
}

// assign makes a the durable Assignment of a replica, if a is a seal of the batch. Otherwise it
// returns false, and the caller must use Store.Assign. The storage lock of the region is held.
func (b *sealBatch) assign(state ReplicaState, a Assignment) bool {
	s := b.get(state.Region)
	if s.sealed == nil || !s.follows(state) || !a.equal(*s.sealed) {
		return false
	}
	return (s.stored || b.write(state.Region)) && b.update(s.Seal, func(s *batchedSeal) { s.active = true })
}

// write stores the batch unless it is small, and reports whether the seal of a region is stored.
func (b *sealBatch) write(id metasrv.RegionID) bool {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if b.get(id).stored {
		return true
	}
	seals := b.list()
	if len(seals) < minSealBatch || b.store.SetSeals(seals) != nil { // Store.Assign reports a bad disk
		return false
	}
	for _, seal := range seals {
		b.update(seal, func(s *batchedSeal) { s.stored = true })
	}
	return true
}

// prune deletes the seals whose replicas were dropped, or have stored a later configuration.
func (b *sealBatch) prune() {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	regions := sync.OnceValue(b.replicas.Regions)
	for _, seal := range b.list() {
		state, open := b.replicas.State(seal.Region)
		if seal.follows(state) || state.Damage != nil || !open && slices.Contains(regions(), seal.Region) {
			continue
		}
		b.mu.Lock()
		if b.byRegion[seal.Region].Seal == seal {
			delete(b.byRegion, seal.Region)
		}
		b.mu.Unlock()
	}
	if len(b.list()) == 0 && len(b.store.Seals()) > 0 {
		_ = b.store.SetSeals(nil) // outdated seals have no effect, and the next call retries
	}
}
