package replicated

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/pacer"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
)

// writeGroup is the waiting writes that run as one write of the Node.
type writeGroup struct {
	r     *replica
	route *datanode.Route
	// round is nil without pacing, and once the group is in the pipeline.
	round *pacer.Round
	// admitted is true once the group has taken writes from the queue. Those in early need a
	// higher data version.
	admitted      bool
	writes, early []*queuedWrite
	// reserved is the memory that the group has reserved in the window.
	reserved int
	// nextTurn ends the turn while the group is in flight. It is nil without pipelining.
	nextTurn *time.Timer
}

// runGroup runs the waiting writes that have the route of the oldest one, and ends the caller's
// turn. One impatient client must not fail the others, so it has no request's context.
func (r *replica) runGroup() {
	g := &writeGroup{r: r, round: r.s.pacer.Join()}
	if g.round != nil {
		r.s.metrics.pacedGroups.Inc()
	}
	g.route = r.queue.firstRoute()
	if g.route == nil {
		g.endTurn()
		return
	}
	_, err := r.appendAsLeader(r.s.aborted, g.route, g.store)
	g.leaveWindow(err)
	if !g.admitted && err != nil {
		g.writes = r.queue.take(g.hasRouteOf)
	}
	if g.nextTurn == nil || g.nextTurn.Stop() {
		g.endTurn()
	}
	g.respond(err)
}

func (g *writeGroup) endTurn() {
	g.round.Leave()
	if g.r.queue.endTurn() {
		g.r.s.groups.Go(g.r.runGroup)
	}
}

func (g *writeGroup) hasRouteOf(w *queuedWrite) bool {
	return w.GetRoute().GetLeaderEpoch() == g.route.GetLeaderEpoch() && w.GetRoute().GetSchemaVersion() == g.route.GetSchemaVersion()
}

// store logs the group. If it takes no writes, the group only waits until the log is applied.
func (g *writeGroup) store(log logWriter) error {
	r := g.r
	now := time.Now()
	previous := r.LogEnd()
	overlaps := r.applied().Seq < previous.Seq
	taken := g.take(previous, overlaps)
	if len(taken) == 0 {
		return nil
	}
	g.admitted = true
	g.writes, g.early = splitByVersion(refuseLate(taken, now), log.version)
	toLog := g.writes
	if overlaps { // the window comes first, because an id leaves it once the progress has that id
		toLog = slices.DeleteFunc(slices.Clone(toLog), r.window.has)
	}
	// This must not wait for r.mu: a hanging engine would then block each change of the role.
	entries := newEntries(r.current.Load().liveIDs, toLog, now)
	for _, e := range entries {
		e.SchemaVersion = g.route.GetSchemaVersion()
		e.OutcomeIsConfirmed = r.followers.haveOtherBuild.Load()
		r.info.Units.Wrote(sharedlog.EntrySize(e))
	}
	// A retry needs an entry of this epoch. See datanode.Node.Write.
	if len(entries) == 0 && len(g.writes) > 0 && previous.Epoch < log.epoch {
		entries = append(entries, r.newSchemaEntry())
	}
	if err := log.append(entries...); err != nil {
		return err
	}
	if interval := r.s.node.BatchInterval(r.info.Region); interval > 0 {
		r.window.add(previous, r.LogEnd(), entries)
		g.round.Leave() // the pacer's pause must not add to the interval
		g.round = nil
		g.nextTurn = time.AfterFunc(interval-time.Since(now), g.endTurn)
	}
	return nil
}

// take removes the writes from the queue that may follow a log that ends at end. overlaps is true
// if that log has unapplied entries.
func (g *writeGroup) take(end datanode.Position, overlaps bool) []*queuedWrite {
	r := g.r
	if !overlaps {
		return r.queue.take(g.hasRouteOf)
	}
	if start := r.window.start(end); r.applied().Seq < start {
		return nil // the rest of the log may have first attempts, so it is applied first
	}
	full := false
	return r.queue.take(func(w *queuedWrite) bool {
		if full || !g.hasRouteOf(w) {
			return false
		}
		full = !r.window.reserve(r.s.pipelineBytes, w.size)
		if !full {
			g.reserved += w.size
		}
		return !full
	})
}

// leaveWindow frees the group's part of the window. After an error, the group's entries may still
// be in flight, so no further group overlaps them.
func (g *writeGroup) leaveWindow(err error) {
	r := g.r
	if err != nil && g.nextTurn != nil {
		r.window.close()
	}
	if g.reserved > 0 {
		r.window.release(r.s.pipelineBytes, g.reserved)
	}
	if g.nextTurn != nil {
		r.window.trim(r.applied().Seq)
	}
}

// respond ends the writes of the group. err is the result of its write of the Node.
func (g *writeGroup) respond(err error) {
	r := g.r
	for _, w := range g.early {
		w.finish(nil, cmp.Or(err, w.versionError(r.info.Region, r.dataVersionToLog())))
	}
	if err == nil {
		err = g.confirmOutcomes()
	}
	for _, w := range g.writes {
		if err != nil {
			w.finish(nil, err)
		} else {
			w.finish(r.resultOf(w.GetWriteId()))
		}
	}
}

// confirmOutcomes is replica.confirmOutcomes for as long as one of the callers waits.
func (g *writeGroup) confirmOutcomes() (err error) {
	for _, w := range g.writes {
		err = w.ctx.Err()
		if err == nil {
			err = g.r.confirmOutcomes(w.ctx)
		}
		if err == nil || w.ctx.Err() == nil {
			break
		}
	}
	return err
}
