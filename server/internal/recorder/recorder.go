// Package recorder writes the event log during one term of the metasrv leader. It only observes:
// no write or failover waits for an event. See internal/events/DESIGN.md.
package recorder

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/events"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// period is the time between two rounds. Each round proposes at most one new command.
	period = 250 * time.Millisecond
	// Nodes and members are observed every observePeriod, but for at most 1/observePauseFactor of
	// the time.
	observePeriod      = time.Second
	observePauseFactor = 50
	// storeTimeout limits one proposal, and flushTimeout one call of Flush.
	storeTimeout = 2 * time.Second
	flushTimeout = 500 * time.Millisecond
)

// Member is the subset of member.Member that a Recorder uses.
type Member interface {
	ID() string
	Members() []raftfsm.Member
}

// Recorder turns what the metasrv leader observes into events. Its exported methods are safe for
// concurrent use.
type Recorder struct {
	term   *control.Term
	member Member
	// inheritedRevision is the revision at which the term began.
	inheritedRevision uint64
	// flushes carries channels, which are closed after the next round.
	flushes chan chan struct{}
	// failure points to the error of the last round, which may be nil.
	failure atomic.Pointer[error]
	queue   queue
	reasons reasons
	// problems is the result of the latest health check, until a round takes it.
	problems atomic.Pointer[[]*metasrvpb.Problem]

	// Only Run uses the fields below.
	conditions conditions
	detections map[string]detection
	// batch is the number of the last command, and revision the last revision read from the feed.
	batch, revision uint64
	nextObservation time.Time
	// unconfirmed is proposed again until it succeeds.
	unconfirmed *storagepb.RecordEvents
}

// New returns the Recorder of a term that has just begun.
func New(t *control.Term, m Member, leaderless Leaderless) (*Recorder, error) {
	view := t.View()
	cursor, err := events.Cursor(view)
	if err != nil {
		return nil, err
	}
	known, err := events.Conditions(view)
	if err != nil {
		return nil, err
	}
	r := &Recorder{
		term: t, member: m, inheritedRevision: view.Revision(), flushes: make(chan chan struct{}),
		conditions: conditions{known: known, changed: map[string]*storagepb.EventCondition{}}, detections: map[string]detection{},
		batch: cursor.Batch, revision: view.Revision(), reasons: reasons{byRevision: map[uint64]string{}},
	}
	r.queue.nodeNames = r.nodeName
	if cursor.Batch > 0 {
		r.revision = cursor.Revision
	}
	r.observeCluster(view)
	r.recordElection(leaderless)
	return r, nil
}

// Run records events until ctx is cancelled.
func (r *Recorder) Run(ctx context.Context) {
	// The cursor advances only with events, so it is often older than the feed.
	oldest, _ := r.term.Node.Remembered()
	r.revision = max(r.revision, oldest-1)
	r.runRound(ctx)
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			r.runRound(ctx)
		case done := <-r.flushes:
			r.observeCluster(r.term.View())
			r.runRound(ctx)
			close(done)
		}
	}
}

// Flush waits briefly until the events of all changes so far are stored. It returns why events
// can't be stored, if so.
func (r *Recorder) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case r.flushes <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
		return *r.failure.Load()
	case <-ctx.Done():
		return errors.New("the metasrv leader is still storing them")
	}
}

func (r *Recorder) runRound(ctx context.Context) {
	r.readChanges()
	if now := time.Now(); !now.Before(r.nextObservation) {
		view := r.term.View()
		r.observeCluster(view)
		r.observeNodes(view, now)
		r.nextObservation = now.Add(max(observePeriod, observePauseFactor*time.Since(now)))
	}
	if problems := r.problems.Swap(nil); problems != nil {
		r.observeProblems(*problems, time.Now())
	}
	r.queue.compact()
	isRetry := r.unconfirmed != nil
	err := r.store(ctx)
	if err == nil && isRetry {
		err = r.store(ctx)
	}
	r.failure.Store(&err)
}

// store proposes the unconfirmed command, or else what has been observed since.
func (r *Recorder) store(ctx context.Context) error {
	if r.unconfirmed == nil {
		cmd := &storagepb.RecordEvents{Events: r.queue.take(), Conditions: r.conditions.takeChanged()}
		if len(cmd.Events)+len(cmd.Conditions) == 0 {
			return nil
		}
		r.batch++
		cmd.Cursor = &storagepb.EventCursor{Batch: r.batch, Revision: r.revision}
		r.unconfirmed = cmd
	}
	var version uint32
	if r.term.Node.Glance(func(v state.View) { version = v.ClusterVersion() }); version < events.MinVersion {
		return metasrv.ErrClusterVersion.With("events are stored when all members are upgraded")
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := r.term.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS, r.unconfirmed); err != nil {
		return err
	}
	r.unconfirmed = nil
	return nil
}
