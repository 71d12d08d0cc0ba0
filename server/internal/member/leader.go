package member

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// LeaderInfo returns the metasrv leader as an API message, or nil if no leader is known.
func (m *Member) LeaderInfo() *metasrvpb.Member {
	record, ok := m.Leader()
	if !ok {
		return nil
	}
	info := memberInfo(record)
	info.Leader, info.Voter = true, true
	return info
}

// RemoteLeader returns the metasrv leader if it is another member, or else nil.
func (m *Member) RemoteLeader() *metasrvpb.Member {
	if leader := m.LeaderInfo(); leader.GetId() != m.id {
		return leader
	}
	return nil
}

// RequireLeader returns nil if this member is the metasrv leader and has started its leader loops.
// Otherwise it returns ErrNotLeader, ErrNotReady or ErrDiskFull.
func (m *Member) RequireLeader() error {
	l, ok := m.Leadership()
	if t := m.Term(); ok && t != nil && t.Number == l.Term {
		return nil
	}
	return m.NotLeaderError()
}

// NotLeaderError returns the error with which this member rejects a leader-only request.
func (m *Member) NotLeaderError() error {
	record, ok := m.Leader()
	if !ok || record.GetId() == m.id {
		if err := m.Shortage(); err != nil {
			return err
		}
	}
	switch {
	case !ok:
		return metasrv.ErrNotLeader.With("there is no metasrv leader at present")
	case record.GetId() == m.id:
		return metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", m.id)
	}
	return metasrv.ErrNotLeader.With("member %s is not the metasrv leader, %s at %q is", m.id, record.GetId(), record.GetGrpcAddr())
}

// transferTimeout limits one attempt to transfer the leadership.
const transferTimeout = 10 * time.Second

// TryTransferLeadership transfers leadership to the given member and reports whether it succeeded.
// Failures are logged.
func (m *Member) TryTransferLeadership(ctx context.Context, log *slog.Logger, to string) bool {
	bounded, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	_, err := m.TransferLeadership(bounded, to)
	if err != nil && ctx.Err() == nil {
		log.Warn("the metasrv leadership was not handed over", "error", err)
	}
	return err == nil
}

// AdmitWrite is like RequireLeader, but also reports the write to reach.Tracker, which detects a
// leader that clients can't reach.
func (m *Member) AdmitWrite(h *metasrvpb.RequestHeader) error {
	err := m.RequireLeader()
	m.Reachability().RecordWrite(h.GetLeaderUnreached() && errors.Is(err, metasrv.ErrNotLeader))
	return err
}

// RequestTransfer is like TransferLeadership, but a follower forwards the request to the leader if
// its Node implements TransferRequester.
func (m *Member) RequestTransfer(ctx context.Context, id string) (string, error) {
	if node, ok := m.Node.(TransferRequester); ok {
		return node.RequestTransfer(ctx, id)
	}
	if err := m.RequireLeader(); err != nil {
		return "", err
	}
	return m.TransferLeadership(ctx, id)
}
