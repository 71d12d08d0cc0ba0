package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// DefaultSessionTTL is the default time for which an idle client session is kept. It only needs
	// to outlast the retries of one request, because clients open a new session on demand.
	DefaultSessionTTL = 10 * time.Minute
	// maxSessionsPerExpiry is the maximum number of sessions that one command expires.
	maxSessionsPerExpiry = 256
	// expiryChecksPerTTL is the number of checks for expired sessions per session TTL. The
	// resulting interval is clamped to [minExpiryInterval, maxExpiryInterval].
	expiryChecksPerTTL = 8
	minExpiryInterval  = 20 * time.Millisecond
	maxExpiryInterval  = 30 * time.Second
)

// leaderDuties runs the leader-only loops that expire sessions and raise the cluster version.
type leaderDuties struct {
	commandVersion uint32
	sessionTTL     time.Duration
	log            *slog.Logger
	applied        *fsm.AppliedState
	propose        proposeFunc
	versions       *versionGate
}

// expireSessions periodically deletes idle client sessions until the leadership term ends.
func (ld *leaderDuties) expireSessions(ctx context.Context, l Leadership) {
	for wait := minExpiryInterval; ; {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		ttl := machine.SessionTTL(ld.applied.Load().View, l.Now())
		if ttl == 0 {
			wait = minExpiryInterval
			ld.proposeInTerm(ctx, l, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SESSIONS,
				&storagepb.ConfigureSessions{TtlMs: uint64(ld.sessionTTL.Milliseconds()), IfUnset: true})
			continue
		}
		wait = min(max(ttl/expiryChecksPerTTL, minExpiryInterval), maxExpiryInterval)
		expired := machine.ExpiredSessions(ld.applied.Load().View, l.Now(), maxSessionsPerExpiry)
		if len(expired) == 0 {
			continue
		}
		if !ld.proposeInTerm(ctx, l, storagepb.CommandKind_COMMAND_KIND_EXPIRE_SESSIONS, &storagepb.ExpireSessions{Sessions: expired}) {
			continue
		}
		ld.log.Info("unused sessions have expired", "sessions", len(expired), "ttl", ttl)
		if len(expired) == maxSessionsPerExpiry {
			wait = minExpiryInterval
		}
	}
}

// dutyRetryDelay is how long a leader-only loop waits after a failed proposal. It prevents busy
// retries, since a cause such as a full disk may last for hours.
const dutyRetryDelay = time.Second

// proposeInTerm proposes command and reports whether it succeeded. The command only takes effect in
// the term l.Term. On failure, proposeInTerm logs the error and waits dutyRetryDelay.
func (ld *leaderDuties) proposeInTerm(ctx context.Context, l Leadership, kind storagepb.CommandKind, command proto.Message) bool {
	_, err := ld.propose(ctx, state.Proposal{Kind: kind, Payload: command, PlannedTerm: l.Term})
	if err != nil && ctx.Err() == nil {
		ld.log.Warn("a duty of the metasrv leader has failed, and is tried again", "kind", kind, "error", err)
		sleep.For(ctx, dutyRetryDelay)
	}
	return err == nil
}

// versionCheckInterval is how often the metasrv leader checks whether the cluster version can rise.
const versionCheckInterval = 100 * time.Millisecond

// raiseClusterVersion keeps raising the cluster version to the highest version that all members
// support. It returns when the cluster has reached this build's version, or when ctx is done.
func (ld *leaderDuties) raiseClusterVersion(ctx context.Context, l Leadership) {
	ticker := time.NewTicker(versionCheckInterval)
	defer ticker.Stop()
	for ld.applied.Position().Version < ld.commandVersion {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		from, to := ld.applied.Position().Version, ld.versions.commonVersion()
		if to <= from {
			continue
		}
		if ld.proposeInTerm(ctx, l, storagepb.CommandKind_COMMAND_KIND_SET_CLUSTER_VERSION,
			&storagepb.SetClusterVersion{From: from, Version: to}) {
			ld.log.Info("every member knows a later command version, so the cluster uses it from now on", "from", from, "version", to)
		}
	}
}
