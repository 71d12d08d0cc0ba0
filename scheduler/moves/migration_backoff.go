package moves

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// freeMigrations is how often a drain tries to migrate a region without a pause. The cause
	// of the first failures is usually the target node, and the next attempt has another one.
	freeMigrations = 3
	// The pause before each further attempt doubles from minMigrationPause to maxMigrationPause.
	minMigrationPause = 8 * time.Second
	maxMigrationPause = 10 * time.Minute
)

// migrationBackoff keeps a drain from copying a region again and again.
type migrationBackoff map[metasrv.RegionID]migrationAttempts

type migrationAttempts struct {
	count int
	pause time.Duration
	// retryAt is zero until the last attempt is seen to have failed.
	retryAt time.Time
}

func (b migrationBackoff) recordStart(id metasrv.RegionID) {
	b[id] = migrationAttempts{count: b[id].count + 1, pause: b[id].pause}
}

// checkDue returns an error during a pause. No migration of the region runs, and it has not moved.
func (b migrationBackoff) checkDue(id metasrv.RegionID, now time.Time) error {
	attempts := b[id]
	if attempts.count < freeMigrations {
		return nil
	}
	if attempts.retryAt.IsZero() {
		attempts.pause = min(max(2*attempts.pause, minMigrationPause), maxMigrationPause)
		attempts.retryAt = now.Add(attempts.pause)
		b[id] = attempts
	}
	if now.Before(attempts.retryAt) {
		return fmt.Errorf("%d migrations of region %s have failed, and the next follows after a pause of %s; see: metactl procedure list --all",
			attempts.count, id, attempts.pause)
	}
	return nil
}
