package datanode

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// dropTimeout is how long dropping a replica waits for the requests that use it.
const dropTimeout = 5 * time.Second

// Instruct executes an instruction of metasrv. It can be repeated, and refuses an instruction for
// another replica or with an outdated configuration.
func (m *Manager) Instruct(ctx context.Context, instruction *metasrvpb.Instruction) error {
	if err := m.Ready(); err != nil {
		return err
	}
	switch i := instruction.GetInstruction().(type) {
	case *metasrvpb.Instruction_PromoteRegion:
		if i.PromoteRegion.GetConfig().GetLeaderReplicaId() != i.PromoteRegion.GetReplicaId() {
			return metasrv.InvalidArgument("config.leader_replica_id", "is not replica %d that is to lead", i.PromoteRegion.GetReplicaId())
		}
		return m.assign(ctx, i.PromoteRegion.GetReplicaId(), i.PromoteRegion.GetConfig(), true)
	case *metasrvpb.Instruction_DemoteRegion:
		return m.assign(ctx, i.DemoteRegion.GetReplicaId(), i.DemoteRegion.GetConfig(), false)
	case *metasrvpb.Instruction_CatchUpRegion:
		if i.CatchUpRegion.GetConfig().GetLeaderReplicaId() == i.CatchUpRegion.GetReplicaId() {
			return metasrv.InvalidArgument("config.leader_replica_id", "is replica %d that is to follow", i.CatchUpRegion.GetReplicaId())
		}
		return m.assign(ctx, i.CatchUpRegion.GetReplicaId(), i.CatchUpRegion.GetConfig(), false)
	case *metasrvpb.Instruction_AddLearner:
		return m.addLearner(ctx, i.AddLearner)
	case *metasrvpb.Instruction_SetSchema:
		return m.setSchema(ctx, i.SetSchema)
	case *metasrvpb.Instruction_OpenRegion:
		return m.open(i.OpenRegion)
	case *metasrvpb.Instruction_CloseRegion:
		return m.close(i.CloseRegion)
	case *metasrvpb.Instruction_FlushRegion: // all entries are durable already
		f := i.FlushRegion
		return m.state(metasrv.RegionID(f.GetRegionId())).checkInstruction(f.GetReplicaId(), f.GetLeaderEpoch(), f.GetConfVersion())
	case *metasrvpb.Instruction_DropRegion:
		return m.drop(ctx, i.DropRegion)
	}
	return metasrv.InvalidArgument("instruction", "is none that this datanode knows")
}

// HandleQueuedInstruction implements client.HeartbeatConfig.OnInstructionQueued. It gives a running
// region leader its new configuration at once. After a failover, writes wait for a smaller in-sync
// set, and must not also wait until all other regions have stored theirs. It also collects the
// seals of a wide table for one write.
func (m *Manager) HandleQueuedInstruction(instruction *metasrvpb.Instruction) {
	m.seals.add(instruction)
	promote := instruction.GetPromoteRegion()
	config := promote.GetConfig()
	if config == nil || config.GetLeaderReplicaId() != promote.GetReplicaId() {
		return
	}
	g := m.existingRegion(metasrv.RegionID(config.GetRegionId()))
	if g == nil {
		return
	}
	if l := g.leading.Load(); l != nil && uint64(l.replica) == promote.GetReplicaId() && l.epoch == config.GetLeaderEpoch() {
		l.applyConfig(config)
	}
}

func (s ReplicaState) checkID(replica uint64) error {
	switch {
	case s.ID == 0:
		return fmt.Errorf("region %s: %w", s.Region, ErrNotFound)
	case uint64(s.ID) != replica:
		return fmt.Errorf("region %s: the replica here is %s, not %d: %w", s.Region, s.ID, replica, ErrNotFound)
	}
	return nil
}

func (s ReplicaState) checkInstruction(replica, epoch, conf uint64) error {
	return cmp.Or(s.checkID(replica), s.Damage, s.checkNotStale(epoch, conf))
}

// assign gives a replica its role in config. The leader of config is demoted unless promote is set.
func (m *Manager) assign(ctx context.Context, replica uint64, config *metasrvpb.RegionConfig, promote bool) error {
	id, a := metasrv.RegionID(config.GetRegionId()), assignmentIn(config, metasrv.ReplicaID(replica))
	a.Demoted = a.Role == leaderRole && !promote
	if err := m.state(id).checkInstruction(replica, a.Epoch, a.ConfVersion); err != nil {
		return err
	}
	// Act before the disk does, which may be slow or full. metasrv also relies on a configuration
	// as soon as it is stored and reported.
	if g := m.region(id); !promote {
		g.stopLeading(a.Epoch + 1)
	} else if err := g.checkNotResigned(a.Epoch); err != nil {
		return err
	} else {
		g.stopLeading(a.Epoch)
		g.configure(config)
	}
	return m.withStorage(ctx, id, func(g *region, state ReplicaState) error {
		if err := state.checkInstruction(replica, a.Epoch, a.ConfVersion); err != nil {
			return err
		}
		if err := g.finishFill(ctx, state, config); err != nil {
			return err
		}
		if !a.equal(state.Assignment) {
			if err := m.storeAssignment(ctx, state, a); err != nil {
				return err
			}
		}
		g.lead()
		if attrs := []any{"region_id", id, "replica_id", state.ID, "leader_epoch", a.Epoch, "conf_version", a.ConfVersion}; promote && (!state.Leads() || state.Epoch != a.Epoch) {
			m.cfg.Logger.Info("region led", attrs...)
		} else if !promote && state.Leads() {
			m.cfg.Logger.Info("region led no longer", attrs...)
		}
		return nil
	})
}

// open serves and reports a closed replica again. It never creates a replica.
//
// A leader with a failing disk gets no other instruction. It needs the configuration to bring a
// successor in sync.
func (m *Manager) open(i *metasrvpb.OpenRegion) error {
	state := m.state(metasrv.RegionID(i.GetConfig().GetRegionId()))
	if err := cmp.Or(state.checkID(i.GetReplicaId()), state.Damage); err != nil {
		return err
	}
	g := m.region(state.Region)
	if g.closed.Swap(false) {
		g.lead()
	}
	g.configure(i.GetConfig())
	return m.cfg.Store.LastDiskError() // explains why the reports lack the replica
}

func (m *Manager) close(i *metasrvpb.CloseRegion) error {
	id := metasrv.RegionID(i.GetRegionId())
	if err := m.state(id).checkInstruction(i.GetReplicaId(), i.GetLeaderEpoch(), i.GetConfVersion()); err != nil {
		return err
	}
	g := m.region(id)
	g.closed.Store(true)
	g.stopLeading(math.MaxUint64)
	return nil
}

func (m *Manager) drop(ctx context.Context, i *metasrvpb.DropRegion) error {
	ctx, cancel := context.WithTimeout(ctx, dropTimeout)
	defer cancel()
	return m.withStorage(ctx, metasrv.RegionID(i.GetRegionId()), func(g *region, state ReplicaState) error {
		if state.ID == 0 {
			return nil
		}
		if err := cmp.Or(state.checkID(i.GetReplicaId()), state.checkNotStale(i.GetLeaderEpoch(), i.GetConfVersion())); err != nil {
			return err
		}
		if err := g.saveRollback(state, i.GetForks()); err != nil {
			return err
		}
		return g.drop(ctx, state, i.GetReason())
	})
}

// drop deletes the replica. g.storage is held.
func (g *region) drop(ctx context.Context, state ReplicaState, reason string) error {
	g.stopLeading(math.MaxUint64)
	if err := g.m.stopFillers(ctx, state); err != nil {
		return err
	}
	if err := g.m.cfg.Store.Drop(ctx, state); err != nil {
		return err
	}
	g.m.cfg.Logger.Info("region dropped", "region_id", g.id, "replica_id", state.ID, "reason", reason)
	return nil
}
