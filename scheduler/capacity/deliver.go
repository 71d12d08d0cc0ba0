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

// maxBackoff is the maximum delay between webhook retries, unless a Retry-After header requests
// more.
const maxBackoff = 5 * time.Minute

// retryState is the backoff state of one decision's webhook delivery.
type retryState struct {
	next    time.Time
	backoff time.Duration
}

// deliverToPlatform sends the webhook event for the ADMITTED decision d, unless a backoff is
// active. Once the platform acknowledges the event, d becomes RUNNING.
func (l *Loop) deliverToPlatform(ctx context.Context, view state.View, settings decision.Settings, d *metasrvpb.Decision, now time.Time) error {
	if now.Before(l.retries[d.DecisionId].next) || now.Before(l.retryNotBefore) {
		return nil
	}
	if l.platform == nil {
		return l.recordDelayReason(ctx, d, "the metasrv leader has no --platform-url")
	}
	v, err := l.revalidate(ctx, view, settings, d, now)
	switch {
	case err != nil:
		return err
	case v.withdrawReason != "":
		return l.finishDecision(ctx, d, stateExpired, v.withdrawReason, now)
	case v.delayReason != "":
		return l.recordDelayReason(ctx, d, v.delayReason)
	}
	cluster := machine.ClusterID(view)
	body, err := encodeEvent(cluster, d)
	if err != nil {
		return err
	}
	if err := l.platform.send(ctx, eventID(cluster, d.DecisionId), body, time.Now()); err != nil {
		if ctx.Err() != nil {
			return err
		}
		return l.scheduleRetry(ctx, settings, d, err)
	}
	l.Log.Info("the platform has got a decision", "decision", d.DecisionId, "reason", d.Reason)
	d.State, d.StartedAtMs, d.Note, d.AwaitsAcceptance, d.RetryAtMs = stateRunning, now.UnixMilli(), "", true, 0
	return l.recordDecision(ctx, d)
}

// scheduleRetry schedules the next attempt after a failed delivery. On 410 Gone, it expires d and
// switches the policy to "advise" mode.
func (l *Loop) scheduleRetry(ctx context.Context, settings decision.Settings, d *metasrvpb.Decision, failure error) error {
	now := time.Now()
	pause := min(max(roundPeriod, 2*l.retries[d.DecisionId].backoff), maxBackoff)
	l.retries[d.DecisionId] = retryState{now.Add(pause), pause}
	note := sanitizeText("the platform has not acknowledged it: " + failure.Error())
	r, responded := errors.AsType[*responseError](failure)
	if !responded {
		r = &responseError{}
	}
	if r.status == http.StatusGone {
		l.retryNotBefore = now.Add(roundPeriod) // the next round withdraws the other advice
		if err := l.downgradePolicy(ctx, settings, decision.ReasonPlatformGone); err != nil {
			return err
		}
		return l.finishDecision(ctx, d, stateExpired, note, now)
	}
	l.Log.Warn("the platform has not acknowledged a decision", "decision", d.DecisionId, "error", failure, "again_in", max(pause, r.retryAfter))
	if r.retryAfter == 0 {
		return l.recordDelayReason(ctx, d, note)
	}
	l.retryNotBefore = now.Add(r.retryAfter)
	d.Note, d.RetryAtMs = note, l.retryNotBefore.UnixMilli()
	return l.recordDecision(ctx, d)
}

// recordDelayReason persists the reason for d's delay in d.Note.
func (l *Loop) recordDelayReason(ctx context.Context, d *metasrvpb.Decision, why string) error {
	if why = sanitizeText(why); d.Note == why {
		return nil
	}
	d.Note = why
	return l.recordDecision(ctx, d)
}
