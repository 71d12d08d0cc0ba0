package datanode

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router/partition"
)

// Filler is a Replica whose region can be split and merged. The Node creates an empty replica of
// each new region, and fills it from sources: its replicas of the old regions. FillStore has the
// rules for each method.
type Filler interface {
	// Fill copies the rows of keys and all write ids, at least up to the log ends of sources.
	Fill(ctx context.Context, sources []Replica, keys *partition.Keys) error
	// Filled returns the entry of each source up to which the copy is durable and exact, or nil.
	Filled() ([]Position, error)
	// FinishFill durably sets LogEnd to InheritedEntry. A source that is gone is nil.
	FinishFill(ctx context.Context, sources []Replica, keys *partition.Keys) error
}

// FillPreparer is a Filler that can complete its copy only while its sources are sealed.
type FillPreparer interface {
	// PrepareSwitch follows each Fill that began with sealed sources. It must durably prepare the
	// state at the entries that Filled returns, although the sources may grow meanwhile. Clients
	// wait for it, and its error rolls the procedure back.
	//
	// A restarted node repeats it, perhaps after the switch, so it must keep a result that is still
	// valid. FinishFill may come without it if the data folder is an older copy.
	PrepareSwitch(ctx context.Context, sources []Replica, keys *partition.Keys) error
}

func (s *folderStore[R]) Fill(ctx context.Context, f Fill) error {
	sources := make([]Replica, len(f.Sources))
	for i, region := range f.Sources {
		if sources[i] = s.intactReplica(region); sources[i] == nil {
			return metasrv.ErrNotReady.With("the datanode has no intact replica of region %s", region)
		}
	}
	target, err := s.filler(f.Target)
	if err != nil {
		return err
	}
	err = target.Fill(ctx, sources, f.Keys)
	if preparer, ok := target.(FillPreparer); ok && f.Final && err == nil {
		err = preparer.PrepareSwitch(ctx, sources, f.Keys)
	}
	return s.probeAfter(err)
}

func (s *folderStore[R]) Filled(_ context.Context, region metasrv.RegionID) ([]Position, error) {
	target, err := s.filler(region)
	if err != nil {
		return nil, err
	}
	return target.Filled()
}

func (s *folderStore[R]) FinishFill(ctx context.Context, region metasrv.RegionID) error {
	target, err := s.filler(region)
	state, _ := s.State(region)
	if err != nil || state.LogEnd.Seq > 0 {
		return err
	}
	keys, err := partition.NewKeys(state.Config.GetLineage().GetKeys(), state.Table.GetSchema())
	if err != nil {
		return err
	}
	var sources []Replica
	for _, source := range state.Config.GetLineage().GetSources() {
		sources = append(sources, s.intactReplica(metasrv.RegionID(source.GetRegionId())))
	}
	return s.probeAfter(target.FinishFill(ctx, sources, keys))
}

func (s *folderStore[R]) filler(region metasrv.RegionID) (Filler, error) {
	if target, ok := s.intactReplica(region).(Filler); ok {
		return target, nil
	}
	return nil, metasrv.ErrNotReady.With("the datanode has no replica of region %s that can be filled", region)
}

// intactReplica returns the replica of a region, or nil if it is missing or damaged.
func (s *folderStore[R]) intactReplica(region metasrv.RegionID) Replica {
	if r := s.get(region); r != nil && r.damage() == nil {
		return r.replica
	}
	return nil
}
