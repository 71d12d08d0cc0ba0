package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// DefaultSessionTTL is how long a session is remembered after its last use, unless the cluster
	// was configured otherwise. Clients open a new session when they need one. So the time must
	// only be longer than the retries of one request.
	DefaultSessionTTL = 10 * time.Minute
	// expiryBatch limits the number of sessions that one command forgets.
	expiryBatch = 256
	// expiryChecks is how often sessions are checked in the time that a session lives. The time
	// between two checks stays within the two limits below.
	expiryChecks      = 8
	minExpiryInterval = 20 * time.Millisecond
	maxExpiryInterval = 30 * time.Second
)

// leaderDuties has the loops of the metasrv leader that expire sessions and raise the cluster
// version.
type leaderDuties struct {
	commandVersion uint32
	sessionTTL     time.Duration
	log            *slog.Logger
	applied        *fsm.Applied
	propose        proposeFunc
	versions       *versionGate
}

// expireSessions forgets unused sessions until the term ends.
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
			ld.execute(ctx, l, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SESSIONS,
				&storagepb.ConfigureSessions{TtlMs: uint64(ld.sessionTTL.Milliseconds()), IfUnset: true})
			continue
		}
		wait = min(max(ttl/expiryChecks, minExpiryInterval), maxExpiryInterval)
		expired := machine.ExpiredSessions(ld.applied.Load().View, l.Now(), expiryBatch)
		if len(expired) == 0 {
			continue
		}
		if !ld.execute(ctx, l, storagepb.CommandKind_COMMAND_KIND_EXPIRE_SESSIONS, &storagepb.ExpireSessions{Sessions: expired}) {
			continue
		}
		ld.log.Info("unused sessions have expired", "sessions", len(expired), "ttl", ttl)
		if len(expired) == expiryBatch {
			wait = minExpiryInterval
		}
	}
}

// dutyRetryDelay is the pause after a refused duty. The reason for the refusal, such as a full
// disk, may last for hours.
const dutyRetryDelay = time.Second

// execute executes a command that was planned in the term, and reports whether it succeeded. After
// a failure, it logs the reason and returns after dutyRetryDelay.
func (ld *leaderDuties) execute(ctx context.Context, l Leadership, kind storagepb.CommandKind, command proto.Message) bool {
	_, err := ld.propose(ctx, state.Proposal{Kind: kind, Payload: command, PlannedTerm: l.Term})
	if err != nil && ctx.Err() == nil {
		ld.log.Warn("a duty of the metasrv leader has failed, and is tried again", "kind", kind, "error", err)
		sleep(ctx, dutyRetryDelay)
	}
	return err == nil
}

// versionInterval is how often the metasrv leader checks whether the cluster version can rise.
const versionInterval = 100 * time.Millisecond

// raiseVersion raises the cluster version to the highest version that all members know, until the
// term ends.
func (ld *leaderDuties) raiseVersion(ctx context.Context, l Leadership) {
	ticker := time.NewTicker(versionInterval)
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
		if ld.execute(ctx, l, storagepb.CommandKind_COMMAND_KIND_SET_CLUSTER_VERSION,
			&storagepb.SetClusterVersion{From: from, Version: to}) {
			ld.log.Info("every member knows a later command version, so the cluster uses it from now on", "from", from, "version", to)
		}
	}
}
