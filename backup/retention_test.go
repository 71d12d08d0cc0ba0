package backup

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// writeOnce is a store that refuses each removal after a delay.
type writeOnce struct {
	Store
	delay time.Duration
}

func (s writeOnce) Remove(ctx context.Context, _ Name) error {
	select {
	case <-time.After(s.delay):
	case <-ctx.Done():
	}
	return errors.New("the object is locked")
}

// Backups pile up in a store that refuses to delete. They fail no backup and don't flood the log.
func TestRefusedRemovals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logged
		s := NewSchedule()
		s.Store, s.Interval, s.Retain, s.Log = writeOnce{openFolder(t, t.TempDir()), 2 * time.Minute}, time.Hour, 1, log.logger()
		s.State = func(context.Context) (snapshot.Snapshot, error) { return stateAt(5), nil }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Hour+30*time.Minute)
		defer cancel()
		s.Run(ctx)
		s.Wait(time.Minute)
		saved, refusals := strings.Count(log.String(), "saved a backup"), strings.Count(log.String(), "is locked")
		if saved != 11 || refusals != 10 || s.failures.Load() != 0 {
			t.Errorf("%d backups, %d logged refusals and %d failures, want 11, 10 and 0", saved, refusals, s.failures.Load())
		}
	})
}
