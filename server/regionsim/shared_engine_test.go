package regionsim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	"github.com/metasrv/metasrv/internal/sleep"
)

// openRegion is one opening of a region. Its state is the list of the ids of its writes.
type openRegion struct {
	info shared.RegionInfo
	// follower reads the log until log is set.
	follower *objectlog.Follower
	log      *objectlog.Log
	// turn is held during a write.
	turn        chan struct{}
	writes      []byte
	checkpoints sync.WaitGroup
	ctx         context.Context
	// storedWrites is the number of writes, once the region is open.
	storedWrites atomic.Uint64
}

func (r *openRegion) countWrites() uint64 { return uint64(len(r.writes) / 8) }

func (r *openRegion) LogSequence() uint64 { return r.storedWrites.Load() }

// checkEnd must never fail, because the store loses no object.
func (r *openRegion) checkEnd(rest [][]byte) error {
	if writes := r.countWrites() + uint64(len(rest)); writes < r.info.Watermark.Seq {
		return fmt.Errorf("%d writes are below the watermark %v", writes, r.info.Watermark)
	}
	return nil
}

func (p *sharedProcess) logConfig(info shared.RegionInfo) objectlog.Config {
	return objectlog.Config{Store: p.store, Prefix: info.Prefix, MinLogBytes: 1 << 20, Node: p.nodeLogs} // 16 objects
}

func (p *sharedProcess) Create(ctx context.Context, info shared.RegionInfo) error {
	return objectlog.Create(ctx, p.logConfig(info), func(io.Writer) error { return nil })
}

func (p *sharedProcess) Open(ctx context.Context, info shared.RegionInfo) (_ *openRegion, err error) {
	if err := p.checkBlocked(info); err != nil {
		return nil, err
	}
	var delay time.Duration
	if p.n.c.locked(func() { delay, err = p.n.openDelay, p.n.openErr }); !sleep.For(ctx, delay) || err != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	r := p.takePreloaded(info)
	r.info = info
	r.ctx = context.WithValue(ctx, mayDelete{}, true)
	r.log, err = r.follower.Open(ctx, info.Epoch)
	r.storedWrites.Store(r.countWrites())
	p.n.c.checkOpening(p.n, info, slices.Clone(r.writes), err)
	return r, err
}

// takePreloaded returns a region that is not open. It is empty unless it was preloaded.
func (p *sharedProcess) takePreloaded(info shared.RegionInfo) (r *openRegion) {
	p.n.c.locked(func() {
		r = p.preloaded[info.Region]
		delete(p.preloaded, info.Region)
	})
	if r != nil {
		return r
	}
	r = &openRegion{turn: make(chan struct{}, 1)}
	cfg := p.logConfig(info)
	cfg.CheckLease = func() error { return r.info.CheckLease() }
	r.follower = objectlog.Follow(cfg, objectlog.Replay{
		Restore: func(snapshot io.Reader) (err error) {
			r.writes, err = io.ReadAll(snapshot)
			return err
		},
		Apply: func(batch []byte) error {
			r.writes = append(r.writes, batch...)
			return nil
		},
		CheckEnd: r.checkEnd,
	})
	return r
}

// preloadingProcess is a shared.Preloader. It keeps a preloaded region for any time, without
// following its log.
type preloadingProcess struct{ *sharedProcess }

func (p preloadingProcess) Preload(ctx context.Context, info shared.RegionInfo) error {
	r := p.takePreloaded(info)
	err := r.follower.CatchUp(ctx)
	p.n.c.locked(func() { p.preloaded[info.Region] = r })
	return err
}

// PrepareMove implements shared.MovePreparer.
func (r *openRegion) PrepareMove(ctx context.Context, _ bool) error {
	return r.withTurn(ctx, func() error { return r.log.MarkEnd(r.ctx) })
}

func (p *sharedProcess) Close(ctx context.Context, r *openRegion) error {
	defer r.log.Close()
	r.checkpoints.Wait()
	if errors.Is(context.Cause(r.ctx), shared.ErrHandover) {
		_ = r.log.Unlink(ctx) // otherwise the next owner seals the node log
	}
	return nil
}

func (p *sharedProcess) IgnoresRenames() bool { return true }

func (p *sharedProcess) Purge(ctx context.Context, table shared.TableInfo) error {
	return p.nodeLogs.Purge(context.WithValue(ctx, mayDelete{}, true), table.Prefix)
}

func (p *sharedProcess) isPurged(ctx context.Context, region string) (bool, error) {
	var node *shared.Node[*openRegion]
	p.n.c.locked(func() { node = p.node })
	var table metasrv.TableID
	if _, err := fmt.Sscanf(region, "%d/", &table); err != nil || node == nil {
		return false, err
	}
	return node.IsPurged(ctx, table)
}

// withTurn runs a change of the log, and resigns if it fails.
func (r *openRegion) withTurn(ctx context.Context, change func() error) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := change()
	if err != nil {
		r.info.Resign(err)
	}
	return err
}

// write stores a write. The region's model counts it as acknowledged as soon as the log does, so
// that the checks don't depend on the lease.
func (r *openRegion) write(ctx context.Context, g *sharedRegion, id uint64) (int, error) {
	batch := binary.BigEndian.AppendUint64(nil, id)
	return len(batch), r.withTurn(ctx, func() error {
		if err := r.log.Append(r.ctx, batch); err != nil {
			return err
		}
		r.writes = append(r.writes, batch...)
		r.storedWrites.Store(r.countWrites())
		g.acknowledge(r.info.Epoch, id)
		if r.log.CheckpointDue() && r.log.Unlink(r.ctx) == nil {
			r.startCheckpoint(g)
		}
		return nil
	})
}

func (r *openRegion) startCheckpoint(g *sharedRegion) {
	snapshot, err := r.log.Snapshot(func(w io.Writer) error {
		_, err := w.Write(r.writes)
		return err
	})
	r.checkpoints.Go(func() {
		if err == nil && r.log.Checkpoint(r.ctx, snapshot) == nil && r.log.Collect(r.ctx) == nil {
			g.c.locked(func() { g.collectedIn = max(g.collectedIn, r.info.Epoch) })
		}
	})
}
