package member

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// MaxWatchStaleness is the maximum staleness at which a member serves watches without
	// contacting the metasrv leader.
	MaxWatchStaleness = 10 * time.Second
	// leaderContactTimeout limits how long the member waits for the metasrv leader's response.
	leaderContactTimeout = 2 * time.Second
)

// CheckUpToDate checks that this member is up to date enough to serve watches. It returns
// ErrNotReady if the member can't reach the metasrv leader or lags far behind. That error makes the
// client resume on another member.
func (m *Member) CheckUpToDate(ctx context.Context) error {
	age, known := m.Age()
	if known && age <= MaxWatchStaleness {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, leaderContactTimeout)
	defer cancel()
	if _, err := m.ReadBarrier(bounded); err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if !known {
		return metasrv.ErrNotReady.With("member %s has reached no metasrv leader since it started: watch at another member", m.id)
	}
	return metasrv.ErrNotReady.With("member %s doesn't learn of changes, its state was complete %s ago: watch at another member",
		m.id, age.Round(time.Second))
}
