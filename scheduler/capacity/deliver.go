package capacity

import (
	"context"
	"errors"
	"net/http"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// longestPause is the longest time between two attempts to send an event, unless the platform asks
// for more.
const longestPause = 5 * time.Minute

// attempt is the last attempt to send the event of a decision.
type attempt struct {
	next  time.Time
	pause time.Duration
}

// deliver sends the event of an ADMITTED decision if it is time to. As soon as the platform has
// acknowledged it, the decision is RUNNING.
func (l *Loop) deliver(ctx context.Context, view state.View, set decision.Settings, d *metasrvpb.Decision, now time.Time) error {
	if now.Before(l.attempts[d.DecisionId].next) || now.Before(l.quiet) {
		return nil
	}
	if l.platform == nil {
		return l.explain(ctx, d, "the metasrv leader has no --platform-url")
	}
	v, err := l.check(ctx, view, set, d, now)
	switch {
	case err != nil:
		return err
	case v.objection != "":
		return l.end(ctx, d, expired, v.objection, now)
	case v.delay != "":
		return l.explain(ctx, d, v.delay)
	}
	cluster := machine.ClusterID(view)
	body, err := encode(cluster, d)
	if err != nil {
		return err
	}
	if err := l.platform.send(ctx, eventID(cluster, d.DecisionId), body, time.Now()); err != nil {
		if ctx.Err() != nil {
			return err
		}
		return l.retry(ctx, set, d, err)
	}
	l.Log.Info("the platform has got a decision", "decision", d.DecisionId, "reason", d.Reason)
	d.State, d.StartedAtMs, d.Note, d.AwaitsAcceptance, d.RetryAtMs = running, now.UnixMilli(), "", true, 0
	return l.record(ctx, d)
}

// retry plans the next attempt after a failure. If the address is gone, there is none.
func (l *Loop) retry(ctx context.Context, set decision.Settings, d *metasrvpb.Decision, failure error) error {
	now := time.Now()
	pause := min(max(period, 2*l.attempts[d.DecisionId].pause), longestPause)
	l.attempts[d.DecisionId] = attempt{now.Add(pause), pause}
	note := storable("the platform has not acknowledged it: " + failure.Error())
	r, answered := errors.AsType[*refusal](failure)
	if !answered {
		r = &refusal{}
	}
	if r.status == http.StatusGone {
		l.quiet = now.Add(period) // the next round withdraws the other advice
		if err := l.setBack(ctx, set, "the platform answered 410 Gone, so --platform-url takes no more events"); err != nil {
			return err
		}
		return l.end(ctx, d, expired, note, now)
	}
	l.Log.Warn("the platform has not acknowledged a decision", "decision", d.DecisionId, "error", failure, "again_in", max(pause, r.wait))
	if r.wait == 0 {
		return l.explain(ctx, d, note)
	}
	l.quiet = now.Add(r.wait)
	d.Note, d.RetryAtMs = note, l.quiet.UnixMilli()
	return l.record(ctx, d)
}

// explain records why a decision waits.
func (l *Loop) explain(ctx context.Context, d *metasrvpb.Decision, why string) error {
	if why = storable(why); d.Note == why {
		return nil
	}
	d.Note = why
	return l.record(ctx, d)
}
