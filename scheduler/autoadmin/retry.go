package autoadmin

import (
	"cmp"
	"context"
	"strings"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// A policy that was set back returns to "auto" mode after minPolicyBackoff. Each further setback
// doubles the backoff, up to maxPolicyBackoff. That long in "auto" mode resets it.
const minPolicyBackoff, maxPolicyBackoff = 6 * time.Hour, 7 * 24 * time.Hour

// ineffectiveSuffix ends the reason for a setback after ineffective moves. Before cluster version
// 4, nothing else marks a setback.
const ineffectiveSuffix = "decisions gained less than a third of what they promised"

const reasonRetrying = "metasrv had set it back, and tries again"

func isSetBack(p *metasrvpb.PolicySetting) bool {
	return p.Mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE && (p.SetBack || strings.HasSuffix(p.Reason, ineffectiveSuffix))
}

// scheduleRetry returns the backoff for a setback that is noticed now. previous may be nil.
func scheduleRetry(previous *metasrvpb.PolicyRetry, now time.Time) *metasrvpb.PolicyRetry {
	backoff := time.Duration(previous.GetBackoffMs()) * time.Millisecond
	switch next := previous.GetNextAtMs(); {
	case next != 0 && !isFutureTimestamp(next, now.Add(backoff)):
		return previous
	case next != 0: // scheduled by a clock that ran ahead
	case now.Sub(time.UnixMilli(previous.GetLastAtMs())) < maxPolicyBackoff:
		backoff = min(max(2*backoff, minPolicyBackoff), maxPolicyBackoff)
	default:
		backoff = minPolicyBackoff
	}
	return &metasrvpb.PolicyRetry{NextAtMs: now.Add(backoff).UnixMilli(), LastAtMs: previous.GetLastAtMs(), BackoffMs: uint64(backoff.Milliseconds())}
}

// planRetry returns the setting that stores the backoff of p or ends it, or nil if p stays as it
// is. If canStore is false, the backoff is only kept in memory.
func (b *balancer) planRetry(now time.Time, p *metasrvpb.PolicySetting, canStore bool) *metasrvpb.PolicySetting {
	known := cmp.Or(p.Retry, b.retries[p.Policy])
	ended := &metasrvpb.PolicyRetry{LastAtMs: now.UnixMilli(), BackoffMs: known.GetBackoffMs()}
	if !isSetBack(p) || p.Reason == decision.ReasonPlatformGone {
		if p.Reason != reasonRetrying {
			delete(b.retries, p.Policy)
		} else if b.retries[p.Policy].GetNextAtMs() != 0 {
			b.retries[p.Policy] = ended
		}
		return nil
	}
	retry := scheduleRetry(known, now)
	b.retries[p.Policy] = retry
	switch {
	case now.UnixMilli() >= retry.NextAtMs:
		auto := &metasrvpb.PolicySetting{Policy: p.Policy, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO, Reason: reasonRetrying}
		if canStore {
			auto.Retry = ended
		}
		return auto
	case canStore && retry != p.Retry:
		return &metasrvpb.PolicySetting{Policy: p.Policy, Mode: p.Mode, Reason: p.Reason, SetBack: true, Retry: retry}
	}
	return nil
}

// retryPolicies schedules and starts the retries of all policies, including capacity. It changes
// one setting at most. The command fails if a person has changed the settings since m was read.
func (l *Loop) retryPolicies(ctx context.Context, m *roundState) (changed bool, err error) {
	for _, p := range m.Policies {
		next := l.planRetry(m.now, p, m.view.ClusterVersion() >= decision.PolicyRetryVersion)
		if next == nil {
			continue
		}
		command := &storagepb.ConfigureScheduler{Version: m.Version, Change: &storagepb.ConfigureScheduler_Policy{Policy: next}}
		if err = l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, command); err == nil && !next.SetBack {
			l.Log.Info("a policy of the scheduler that was set back acts again", "policy", policyName(p.Policy))
		}
		return true, err
	}
	return false, nil
}

// RetryAtMs returns when a policy that was set back acts again, in Unix milliseconds, or 0.
func (l *Loop) RetryAtMs(policy metasrvpb.SchedulerPolicy) int64 {
	if f := l.lastStatus.Load(); f != nil {
		return f.retries[policy].GetNextAtMs()
	}
	return 0
}
