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
	// round is nil without pacing.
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

// runGroup runs waiting writes with the given route, and ends the caller's turn. One impatient
// client must not fail the others, so it has no request's context.
func (r *replica) runGroup(route *datanode.Route) {
	g := &writeGroup{r: r, route: route, round: r.s.pacer.Join()}
	if g.round != nil {
		r.s.metrics.pacedGroups.Inc()
	}
	_, err := r.appendAsLeader(r.s.aborted, route, g.store)
	g.leaveWindow(err)
	hasTurn := g.nextTurn == nil || g.nextTurn.Stop()
	g.respond(err)
	if hasTurn {
		g.endTurn()
	}
}

func (g *writeGroup) endTurn() {
	g.round.Leave()
	<-g.r.queue.turn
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
	log.mayStage = g.round == nil // a busy processor has no time for further messages
	if err := log.append(entries...); err != nil {
		return err
	}
	if interval := r.s.node.BatchInterval(r.info.Region); interval > 0 {
		r.window.add(previous, r.LogEnd(), entries)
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

func (g *writeGroup) respond(err error) {
	r := g.r
	if !g.admitted && err != nil {
		g.writes = r.queue.take(g.hasRouteOf)
	}
	for _, w := range g.writes {
		w.done <- err
	}
	for _, w := range g.early {
		w.done <- cmp.Or(err, w.versionError(r.info.Region, r.dataVersionToLog()))
	}
}
