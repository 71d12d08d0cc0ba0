package shared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// closeTimeout limits Engine.Close, and the time for which the next owner waits for it.
	closeTimeout = 2 * time.Second
	// hangTimeout is how long an opening waits for the previous one, before it gives the region up.
	hangTimeout = 10 * time.Second
	// pollInterval is how often a node checks for its registration, or for a renewed lease.
	pollInterval = 50 * time.Millisecond
)

// ErrHandover is in the context.Cause of Engine.Open's context if the region moves to another
// datanode in order, or if the datanode stops.
var ErrHandover = errors.New("the region is handed over")

// These are the reasons for the end of an opening that are no failure.
var (
	errDemoted  = fmt.Errorf("%w: it moves to another datanode", ErrHandover)
	errDropped  = errors.New("the region has left this datanode")
	errReplaced = errors.New("the region has a higher epoch")
	errStopping = fmt.Errorf("%w: the datanode is stopping", ErrHandover)
)

// opening is this node's ownership of a region. It waits for a lease, opens the region, serves it,
// and closes it. Once it has ended, it never serves again.
type opening[R any] struct {
	node    *Node[R]
	info    RegionInfo
	replica metasrv.ReplicaID
	// epoch is the epoch of routes and leases. It begins as info.Epoch, the engine's fencing token,
	// and rises with each rename. It changes under mu.
	epoch atomic.Uint64
	// ctx is done once the opening has ended. Its cause says why.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// opened is closed when region is set, or when a retained table's definition is stored. closed
	// is closed when the engine is done with the region.
	opened, closed chan struct{}
	region         R
	requests       sync.WaitGroup
	// size and logSequence are the last results of the region's methods Size and LogSequence.
	size, logSequence atomic.Uint64
	// watermark is info.Watermark, or a later one of this node. Only run changes it.
	watermark datanode.Position

	// mu is locked after Node.mu. It orders the admission of requests and the end.
	mu     sync.Mutex
	config *metasrvpb.RegionConfig
	// table is the newest definition. info.Table is the definition that the engine has got.
	table *metasrvpb.Table
	// ready is closed when the region can serve in epoch. It is opened until the first rename.
	ready   chan struct{}
	endedAt time.Time
	dropped bool
	// prepared is true once the region has had its call of PrepareHandover.
	prepared bool
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// run takes the opening through its life. previous is the opening that it replaces, or nil.
func (o *opening[R]) run(previous *opening[R]) {
	n := o.node
	logger := n.cfg.Logger.With("region_id", o.info.Region, "leader_epoch", o.info.Epoch)
	if previous != nil {
		hangs := time.AfterFunc(hangTimeout, func() { o.resign(errors.New("the engine doesn't release the previous epoch")) })
		<-previous.closed
		hangs.Stop()
		o.inheritWatermark(previous)
	}
	began := time.Now()
	switch err := o.open(); {
	case err != nil:
		o.end(fmt.Errorf("open region %s in epoch %d: %w", o.info.Region, o.info.Epoch, err))
	case o.isRetained():
		close(o.opened)
		n.heartbeats.Beat()
		<-o.ctx.Done()
	default:
		close(o.opened)
		n.heartbeats.Beat()
		logger.Info("region opened", "duration", time.Since(began).Round(time.Millisecond))
		<-o.ctx.Done()
		o.requests.Wait()
		o.measure(o.region)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(o.ctx), closeTimeout)
		defer cancel()
		if err := n.engine.Close(ctx, o.region); err != nil {
			logger.Warn("the engine has failed to close a region", "error", err)
		}
		logger.Info("region closed", "reason", context.Cause(o.ctx))
	}
	o.mu.Lock()
	o.region = *new(R) // a failed opening is kept, and must not keep the region in memory
	close(o.closed)
	o.mu.Unlock()
	n.forgetIfDropped(o)
	n.heartbeats.Beat()
}

// inheritWatermark takes the end of the log from the previous opening on this node. metasrv learns
// it only in a reassignment, so not in a drop, an undrop or a cancelled move.
func (o *opening[R]) inheritWatermark(previous *opening[R]) {
	end := datanode.Position{Epoch: previous.epoch.Load(), Seq: previous.logSequence.Load()}
	if end.Seq == 0 {
		end = previous.watermark
	}
	if end.Compare(o.watermark) > 0 {
		o.watermark = end
	}
	// After a failure, a recovery may have shortened the log.
	if o.isRetained() && errors.Is(context.Cause(previous.ctx), errReplaced) {
		o.logSequence.Store(previous.logSequence.Load())
	}
}

// measure must be called without o.mu, because the engine may resign under a lock that it takes.
func (o *opening[R]) measure(region R) {
	if sized, ok := any(region).(interface{ Size() uint64 }); ok {
		o.size.Store(sized.Size())
	}
	if logged, ok := any(region).(interface{ LogSequence() uint64 }); ok {
		o.logSequence.Store(logged.LogSequence())
	}
}

func (o *opening[R]) open() error {
	n := o.node
	if err := n.catalog.define(o.ctx, o.info.Table); err != nil || o.isRetained() {
		return err
	}
	if err := o.awaitLeaseAndSlot(); err != nil {
		return err
	}
	defer n.openSlots.Release(1)
	if err := n.catalog.checkNotPurged(o.ctx, o.info.Region.Table()); err != nil {
		return err
	}
	info := o.info
	info.Watermark = o.watermark
	region, err := n.engine.Open(o.ctx, info)
	o.region = region
	return err
}

// isRetained reports whether the table is dropped but retained. The region then counts as open, but
// the engine doesn't get it. An undrop raises the epoch.
func (o *opening[R]) isRetained() bool {
	return o.info.Table.GetState() == metasrvpb.TableState_TABLE_STATE_RETAINED
}

// awaitLeaseAndSlot acquires one of Node.openSlots under a lease. Without a lease, the region may
// have another owner already, whom Engine.Open would disturb.
func (o *opening[R]) awaitLeaseAndSlot() error {
	n := o.node
	if err := n.cfg.Keeper.AwaitFirstLease(o.ctx, o.info.Region, o.info.Epoch); err != nil {
		return err
	}
	for {
		if err := n.openSlots.Acquire(o.ctx, 1); err != nil {
			return err
		}
		if o.checkLease() == nil {
			return nil
		}
		n.openSlots.Release(1)
		sleep.For(o.ctx, pollInterval)
	}
}

// end stops the opening's requests and its lease, and has the region closed. The first cause
// counts.
func (o *opening[R]) end(cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ctx.Err() == nil {
		o.node.cfg.Keeper.Stop(o.info.Region)
		o.endedAt = time.Now()
		o.cancel(cause)
	}
}

func (o *opening[R]) resign(cause error) {
	o.end(fmt.Errorf("region %s resigned in epoch %d: %w", o.info.Region, o.info.Epoch, cmp.Or(cause, errors.New("no reason given"))))
}

// isReleased reports whether the region may get its next owner. o.mu is held. An engine that hangs
// doesn't hold the region for ever: it has no lease, and the next owner fences it.
func (o *opening[R]) isReleased() bool {
	return o.ctx.Err() != nil && (isClosed(o.closed) || time.Since(o.endedAt) > closeTimeout)
}

func (o *opening[R]) checkLease() error {
	if epoch := o.epoch.Load(); !o.node.cfg.Keeper.Lease(o.info.Region, epoch).Valid {
		return metasrv.ErrNoLease.With("this node has no lease from metasrv for region %s in epoch %d", o.info.Region, epoch)
	}
	return nil
}
