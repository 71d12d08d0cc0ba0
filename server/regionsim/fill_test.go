package regionsim

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/router/partition"
)

// row is a write with its key. It keeps its identity when it passes to another region.
type row struct {
	region, write uint64
	host          string
}

// filled is what a replica has taken from its sources. It is replaced, but never modified.
type filled struct {
	ends []kit.Position
	rows []row
}

// fillTime is how long the first copy of a target takes.
const fillTime = 2 * time.Second

// rowsIn returns the rows in the log of a region.
func rowsIn(region uint64, log []record) (rows []row) {
	for _, r := range log {
		if r.inherited != nil {
			rows = append(rows, r.inherited.rows...)
		} else {
			rows = append(rows, row{region, r.write, r.host})
		}
	}
	return rows
}

// hasHost reports whether keys, which may name only the column host, has a host.
func hasHost(keys *partition.Keys, host string) bool {
	has, _ := keys.Contains(slices.Repeat([]partition.Value{partition.String(host)}, len(keys.Columns()))...)
	return has
}

func (s modelStore) Fill(ctx context.Context, f kit.Fill) error {
	next, took := &filled{}, s.n.c.latency
	err := cmp.Or(s.awaitResume(), s.locked(func() error {
		target := s.disk.replicas[uint64(f.Target)]
		for _, id := range f.Sources {
			source := s.disk.replicas[uint64(id)]
			if source == nil || target == nil {
				return kit.ErrNotFound
			}
			epoch, seq := source.end()
			next.ends, next.rows = append(next.ends, kit.Position{Epoch: epoch, Seq: seq}), append(next.rows, rowsIn(source.region, source.log)...)
		}
		if took += s.n.fillDelay; target.filled == nil {
			took += fillTime
		} else {
			took += (time.Duration(next.ends[0].Seq) - time.Duration(target.filled.ends[0].Seq)) * s.n.fillDelayPerWrite
		}
		return nil
	}))
	if err != nil || !sleep.For(ctx, took) {
		return cmp.Or(err, ctx.Err())
	}
	next.rows = slices.DeleteFunc(next.rows, func(r row) bool { return !hasHost(f.Keys, r.host) })
	return s.changeTarget(f.Target, func(r *replica) { r.filled = next })
}

func (s modelStore) Filled(_ context.Context, target metasrv.RegionID) (ends []kit.Position, err error) {
	err = s.changeTarget(target, func(r *replica) { ends = cmp.Or(r.filled, &filled{}).ends })
	return ends, err
}

func (s modelStore) FinishFill(_ context.Context, target metasrv.RegionID) error {
	return s.changeTarget(target, func(r *replica) {
		r.log, r.committed = []record{{epoch: kit.InheritedEntry.Epoch, inherited: cmp.Or(r.filled, &filled{})}}, 1
	})
}

func (s modelStore) changeTarget(id metasrv.RegionID, change func(*replica)) error {
	return s.locked(func() error {
		r := s.disk.replicas[uint64(id)]
		if err := s.checkWritable(); err != nil || r == nil {
			return cmp.Or(err, kit.ErrNotFound)
		}
		change(r)
		return nil
	})
}

func (s modelStore) Seals() []kit.Seal { return *cmp.Or(s.disk.seals.Load(), new([]kit.Seal)) }

// SetSeals takes no time, because the kit calls it under a mutex, which would stop simulated time.
func (s modelStore) SetSeals(seals []kit.Seal) error {
	return s.locked(func() error {
		if err := s.checkWritable(); err != nil || s.n.fault == diskHangs {
			return cmp.Or(err, errDisk)
		}
		s.disk.seals.Store(&seals)
		return nil
	})
}

func (p controlPlane) Prioritize(region metasrv.RegionID) { p.task.Prioritize(region) }
