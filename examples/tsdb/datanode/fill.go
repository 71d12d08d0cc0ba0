package datanode

import (
	"context"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

var _ kit.FillStore = kitStore{}

func (s kitStore) Fill(ctx context.Context, f kit.Fill) error {
	target, err := s.store.Replica(f.Target)
	if err != nil {
		return err
	}
	sources := make([]*store.Replica, len(f.Sources))
	for i, region := range f.Sources {
		if sources[i], err = s.store.Replica(region); err != nil {
			return err
		}
	}
	return target.Fill(ctx, sources, f.Keys)
}

func (s kitStore) Filled(ctx context.Context, target metasrv.RegionID) ([]kit.Position, error) {
	r, err := s.store.Replica(target)
	if err != nil {
		return nil, err
	}
	return r.Filled(ctx)
}

func (s kitStore) FinishFill(ctx context.Context, target metasrv.RegionID) error {
	r, err := s.store.Replica(target)
	if err != nil {
		return err
	}
	return r.FinishFill(ctx)
}
