package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// fillInterval is the pause between two rounds of a fill, unless its sources are sealed.
	// After a round without news, a filler also waits up to idleFillInterval for a source's use.
	fillInterval, idleFillInterval = 50 * time.Millisecond, time.Second
	// maxFirstCopies limits the targets that copy whole replicas at the same time.
	maxFirstCopies = 2
	// maxCreations limits the targets that are being created. Hundreds would delay all writes.
	maxCreations = 4
	// fatalFailures is the FillReport.Failures at which metasrv rolls the procedure back.
	fatalFailures = 5
)

// filler creates the local replica of a target, and keeps it up to date with its sources. It stays
// in Manager.fillers while a source names the target, so a dropped target is not created again.
type filler struct {
	m       *Manager
	target  *metasrvpb.TargetRegion
	replica metasrv.ReplicaID
	cancel  context.CancelFunc
	// A sealed source signals wake, and any other source signals used.
	wake, used chan struct{}
	done       chan struct{}
	report     atomic.Pointer[metasrvpb.FillReport]

	// Only run uses the remaining fields.
	pace fillPace
	// filled is what the target has of its sources. It is nil after an error.
	filled []*metasrvpb.SourceRegion
	// final is true if the last Fill was the final one of a FinalFillStore.
	final bool
	// diskErr is why the target was given up, or nil.
	diskErr error
}

// fillTargets starts the fillers that the configuration of source asks for, or wakes them.
func (m *Manager) fillTargets(source ReplicaState) {
	lineage := source.Config.GetLineage()
	if len(lineage.GetTargets()) == 0 || source.Damage != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, target := range lineage.Targets {
		id := metasrv.RegionID(target.GetRegionId())
		local := slices.IndexFunc(target.GetReplicas(), func(r *metasrvpb.TargetReplica) bool { return r.GetNodeId() == uint64(m.cfg.Self.Node) })
		switch f := m.fillers[id]; {
		case f == nil && local >= 0 && len(target.GetLineage().GetSources()) > 0 && m.ctx.Err() == nil:
			ctx, cancel := context.WithCancel(m.ctx)
			f = &filler{
				m: m, target: target, replica: metasrv.ReplicaID(target.Replicas[local].GetReplicaId()),
				cancel: cancel, wake: make(chan struct{}, 1), used: make(chan struct{}, 1), done: make(chan struct{}),
			}
			m.fillers[id] = f
			m.work.Go(func() { f.run(ctx) })
		case f != nil && lineage.Sealed:
			trySend(f.wake)
		case f != nil:
			trySend(f.used)
		}
	}
	if lineage.Sealed {
		m.cfg.Heartbeats.Beat() // metasrv waits for the end of the log
	}
}

func trySend(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// stopFillers stops the fillers that write or read a replica, and waits for them.
func (m *Manager) stopFillers(ctx context.Context, state ReplicaState) error {
	ids := []metasrv.RegionID{state.Region}
	for _, target := range state.Config.GetLineage().GetTargets() {
		ids = append(ids, metasrv.RegionID(target.GetRegionId()))
	}
	for _, id := range ids {
		m.mu.Lock()
		f := m.fillers[id]
		m.mu.Unlock()
		if f == nil {
			continue
		}
		f.cancel()
		select {
		case <-f.done:
		case <-ctx.Done():
			return fmt.Errorf("region %s is still being filled: %w", id, ctx.Err())
		}
	}
	return nil
}

// fillReports returns the progress of the fillers, and forgets those that no source names.
func (m *Manager) fillReports() (reports []*metasrvpb.FillReport) {
	m.mu.Lock()
	fillers := maps.Clone(m.fillers)
	m.mu.Unlock()
	for id, f := range fillers {
		if slices.ContainsFunc(f.sources(), f.isNamedBy) {
			if report := f.report.Load(); report != nil {
				reports = append(reports, report)
			}
			continue
		}
		f.cancel()
		select {
		case <-f.done:
			m.mu.Lock()
			delete(m.fillers, id)
			m.mu.Unlock()
			for _, source := range f.sources() { // after a restore, the number may be in use again
				m.fillTargets(source)
			}
		default:
		}
	}
	return reports
}

func (f *filler) id() metasrv.RegionID { return metasrv.RegionID(f.target.GetRegionId()) }

func (f *filler) sources() (states []ReplicaState) {
	for _, s := range f.target.Lineage.Sources {
		states = append(states, f.m.state(metasrv.RegionID(s.GetRegionId())))
	}
	return states
}

// isNamedBy compares the replica id too, which a restore never gives out again.
func (f *filler) isNamedBy(source ReplicaState) bool {
	isLocal := func(r *metasrvpb.TargetReplica) bool { return r.GetReplicaId() == uint64(f.replica) }
	return slices.ContainsFunc(source.Config.GetLineage().GetTargets(), func(t *metasrvpb.TargetRegion) bool {
		return t.GetRegionId() == f.target.GetRegionId() && slices.ContainsFunc(t.GetReplicas(), isLocal)
	})
}

func (f *filler) needsFinal() bool { return supports[FinalFillStore, FillPreparer](f.m.cfg.Store) }

// hasAll reports whether the target has the whole logs of sources.
func (f *filler) hasAll(sources []ReplicaState) bool {
	return slices.EqualFunc(positionsOf(f.filled), sources, func(end Position, s ReplicaState) bool { return end == s.LogEnd })
}

func (f *filler) run(ctx context.Context) {
	defer close(f.done)
	defer f.report.Store(nil)
	for ctx.Err() == nil {
		last, filled, began := f.report.Load(), f.filled, time.Now()
		release := f.throttleSources(ctx, f.pace.throttle)
		err := f.round(ctx)
		release()
		if ctx.Err() != nil || errors.Is(err, errNotFilling) {
			return
		}
		report := f.recordRound(time.Since(began), last.GetFailures(), err)
		f.report.Store(report)
		idle := slices.Equal(filled, f.filled) && report.CaughtUp == last.GetCaughtUp() && report.Failures == last.GetFailures()
		if !idle && (report.CaughtUp != last.GetCaughtUp() && f.m.hasFewFillers() || slices.ContainsFunc(f.sources(), ReplicaState.isSealed)) {
			f.m.cfg.Heartbeats.Beat()
		}
		switch {
		case errors.Is(err, errFinalFill):
			<-ctx.Done() // the report stays until the rollback
		case report.Failures > 0:
			sleepUnless(ctx, maxBackoff, nil, nil)
		case sleepUnless(ctx, fillInterval, f.wake, nil) && idle:
			sleepUnless(ctx, idleFillInterval, f.wake, f.used)
		}
	}
}

// sleepUnless waits for d, and reports whether neither ctx nor a channel has ended the wait early.
func sleepUnless(ctx context.Context, d time.Duration, a, b <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-a:
	case <-b:
	}
	return false
}

// hasFewFillers reports whether each target that catches up is worth a heartbeat.
func (m *Manager) hasFewFillers() bool {
	const few = 16
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.fillers) <= few
}

// recordRound records the outcome of a round, and returns its report. failures counts the failed
// rounds before it.
func (f *filler) recordRound(took time.Duration, failures uint32, err error) *metasrvpb.FillReport {
	report := &metasrvpb.FillReport{RegionId: uint64(f.id()), ReplicaId: uint64(f.replica)}
	if err == nil {
		report.CaughtUp = f.final || f.pace.record(took)
		report.Preparing = f.final && !f.hasAll(f.sources())
		if f.final || !f.needsFinal() { // these entries permit the switch
			report.Sources = f.filled
		}
		return report
	}
	f.filled = nil
	if !errors.Is(err, errSourceNotReady) {
		f.m.cfg.Logger.Warn("a new region could not be filled", "region_id", f.id(), "replica_id", f.replica, "error", err)
		report.Error, report.Failures = strings.ToValidUTF8(err.Error(), "?"), failures+1
	}
	if errors.Is(err, errFinalFill) {
		report.Failures = max(report.Failures, fatalFailures)
	}
	return report
}

// round brings the target up to date.
func (f *filler) round(ctx context.Context) error {
	if err := f.giveUpIfDiskIsFull(ctx); err != nil {
		return err
	}
	sources, fill := f.sources(), Fill{Target: f.id(), Final: true}
	for _, source := range sources {
		if !f.isNamedBy(source) || source.Damage != nil {
			return cmp.Or(source.Damage, errSourceNotReady)
		}
		fill.Sources, fill.Final = append(fill.Sources, source.Region), fill.Final && source.isSealed()
	}
	newest := slices.MaxFunc(sources, func(a, b ReplicaState) int { return cmp.Compare(a.schemaVersion(), b.schemaVersion()) }).Table
	err := f.createTarget(ctx, newest)
	if err != nil || f.target.Lineage.Truncated {
		return err
	}
	if awaitsFinal := fill.Final && f.needsFinal() && !f.final; f.hasAll(sources) && !awaitsFinal {
		return nil
	}
	if fill.Keys, err = partition.NewKeys(f.target.Lineage.Keys, newest.GetSchema()); err != nil {
		return err
	}
	return f.copyRows(ctx, fill)
}

// copyRows calls the store, and withdraws the reported entries meanwhile.
func (f *filler) copyRows(ctx context.Context, fill Fill) error {
	store, err := f.m.fillStore()
	if err != nil {
		return err
	}
	f.final = fill.Final && f.needsFinal()
	running := &metasrvpb.FillReport{RegionId: uint64(f.id()), ReplicaId: uint64(f.replica), Preparing: f.final}
	switch {
	case f.filled == nil:
		if err := f.m.firstCopies.Acquire(ctx, 1); err != nil {
			return err
		}
		defer f.m.firstCopies.Release(1)
	case f.final:
		f.report.Store(running)
		f.m.cfg.Heartbeats.Beat() // before the seal times out
		if limit := f.m.cfg.MaxPrepareTime; limit > 0 {
			defer time.AfterFunc(limit, func() { f.report.CompareAndSwap(running, nil) }).Stop()
		}
	default:
		running.CaughtUp = f.report.Load().GetCaughtUp()
		f.report.Store(running)
		// A long round must not invite a seal.
		defer time.AfterFunc(longRound, func() { f.report.CompareAndSwap(running, nil) }).Stop()
	}
	if f.filled, err = fillOnce(ctx, store, fill); err != nil && f.final {
		return fmt.Errorf("%w: %w", errFinalFill, err)
	}
	return err
}

func fillOnce(ctx context.Context, store FillStore, fill Fill) (filled []*metasrvpb.SourceRegion, err error) {
	if err := store.Fill(ctx, fill); err != nil {
		return nil, err
	}
	ends, err := store.Filled(ctx, fill.Target)
	if err != nil || len(ends) != len(fill.Sources) {
		return nil, cmp.Or(err, errors.New("the store has filled the replica, but names no entry for a source"))
	}
	for i, end := range ends {
		filled = append(filled, &metasrvpb.SourceRegion{RegionId: uint64(fill.Sources[i]), LogEpoch: end.Epoch, LogSequence: end.Seq})
	}
	return filled, nil
}
