package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// newTestSchedule returns a schedule that saves a backup each hour. Each state has another
// revision.
func newTestSchedule(store Store, retain int, log *logged) *Schedule {
	s := NewSchedule()
	s.Store, s.Interval, s.Retain, s.Log = store, time.Hour, retain, log.logger()
	revision := uint64(0)
	s.State = func(context.Context) (snapshot.Snapshot, error) {
		revision++
		return stateAt(revision), nil
	}
	return s
}

// runFor runs a schedule for some time, as the metasrv leader does in one term.
func runFor(t *testing.T, s *Schedule, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	s.Run(ctx)
	s.Wait(time.Second)
}

func times(t *testing.T, store Store) (at []string) {
	t.Helper()
	files, err := store.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range filterByCluster(files, Name{ClusterID: testCluster}) {
		at = append(at, f.Time.Format("15:04"))
	}
	return at
}

// The next metasrv leader goes on with the schedule. Only old backups of the same cluster are
// removed.
func TestScheduleGoesOnAtTheNextLeader(t *testing.T) {
	dir := t.TempDir()
	others := []string{
		"metasrv-78-19990101T000000Z-r1.snap", "notes.txt", "metasrv-77-19990101T000000Z-r1.snap.old", "metasrv-77-m2.part",
	}
	for _, name := range others {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Test(t, func(t *testing.T) { // begins at midnight
		log, store := &logged{}, openFolder(t, dir)
		runFor(t, newTestSchedule(store, 3, log), 90*time.Minute)
		if got := times(t, store); !slices.Equal(got, []string{"00:00", "01:00"}) {
			t.Errorf("the first metasrv leader has saved backups at %v\n%s", got, log)
		}
		next := newTestSchedule(store, 3, log)
		runFor(t, next, 3*time.Hour)
		if got := times(t, store); !slices.Equal(got, []string{"02:00", "03:00", "04:00"}) {
			t.Errorf("after the second metasrv leader, there are backups from %v\n%s", got, log)
		}
		if status := next.Status(); status.Err != nil || len(status.Files) != 3 || status.Files[0].Time.Hour() != 2 || status.Files[2].Bytes == 0 {
			t.Errorf("the status is %+v, want the three backups of this cluster", status)
		}
		if got := time.Unix(next.lastSuccess.Load(), 0).UTC().Hour(); got != 4 {
			t.Errorf("the last good backup counts as of %d:00", got)
		}
	})
	for _, name := range others {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("removed a file of others: %v", err)
		}
	}
}

// While backups fail, none is removed. They succeed again without a restart.
func TestFailedBackupsRemoveNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		log, store := &logged{}, openFolder(t, dir)
		s := newTestSchedule(store, 1, log)
		runFor(t, s, time.Minute)
		good := s.State
		s.State = func(ctx context.Context) (snapshot.Snapshot, error) {
			bad, err := good(ctx)
			bad.Meta.StateHash++
			return bad, err
		}
		runFor(t, s, 2*time.Hour)
		if got := times(t, store); !slices.Equal(got, []string{"00:00"}) {
			t.Errorf("after failed backups there are those from %v", got)
		}
		if status := s.Status(); status.Err == nil || len(status.Files) != 1 {
			t.Errorf("the status is %+v, want an error and one backup", status)
		}
		if !strings.Contains(log.String(), "no backup was saved") || s.failures.Load() < 2 {
			t.Errorf("%v failures were counted, and the log says\n%s", s.failures.Load(), log)
		}
		s.State = good
		if err := os.Rename(dir, dir+"-elsewhere"); err != nil {
			t.Fatal(err)
		}
		runFor(t, s, time.Minute)
		if !strings.Contains(log.String(), "mount the volume") {
			t.Errorf("the folder is missing, and the log says\n%s", log)
		}
		if err := os.Rename(dir+"-elsewhere", dir); err != nil {
			t.Fatal(err)
		}
		runFor(t, s, time.Minute)
		if got := times(t, store); !slices.Equal(got, []string{"02:02"}) {
			t.Errorf("when the folder was back, there were backups from %v\n%s", got, log)
		}
	})
}

// hanging is a store that doesn't return from Save before it is released.
type hanging struct {
	Store
	release chan struct{}
	calls   atomic.Int64
}

func (h *hanging) Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (Info, error) {
	h.calls.Add(1)
	<-h.release
	return h.Store.Save(ctx, name, s, progress)
}

// A store that hangs doesn't delay the end of a leader's term, and gets no second backup meanwhile.
func TestHangingStoreDelaysNobody(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		log := &logged{}
		store := &hanging{Store: openFolder(t, dir), release: make(chan struct{})}
		s := newTestSchedule(store, 1, log)
		begin := time.Now()
		runFor(t, s, time.Hour)
		if took := time.Since(begin); took > time.Hour+time.Second {
			t.Errorf("a term of an hour ended after %s", took)
		}
		if store.calls.Load() != 1 || !strings.Contains(log.String(), "mount it again if it hangs") {
			t.Errorf("%d backups were begun, and the log says\n%s", store.calls.Load(), log)
		}
		close(store.release)
		synctest.Wait()
		runFor(t, s, time.Minute)
		if got := times(t, store); len(got) != 1 {
			t.Errorf("when the store was back, there were backups from %v\n%s", got, log)
		}
	})
}

// slow is a store that needs ten minutes for each piece of data.
type slow struct{ Store }

func (s slow) Save(ctx context.Context, name Name, state snapshot.Snapshot, progress func()) (Info, error) {
	var file bytes.Buffer
	if err := state.Write(interruptibleWriter{ctx, slowWriter{&file}, progress}); err != nil {
		return Info{}, err
	}
	return s.Store.Save(ctx, name, state, progress)
}

type slowWriter struct{ io.Writer }

func (s slowWriter) Write(p []byte) (int, error) {
	time.Sleep(10 * time.Minute)
	return s.Writer.Write(p)
}

// A slow backup doesn't time out while it makes progress.
func TestSlowStoreGetsItsTime(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		log, store := &logged{}, slow{openFolder(t, dir)}
		runFor(t, newTestSchedule(store, 1, log), 25*time.Minute)
		if got := times(t, store); len(got) != 1 {
			t.Errorf("there are backups from %v\n%s", got, log)
		}
	})
}

// A backup was restored as a test, while the cluster ran. Each of the two clusters saves its own
// backups in the same folder, and removes only these.
func TestRestoredClusterLeavesBackupsOfOthers(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		log := &logged{}
		first, restored := newTestSchedule(openFolder(t, dir), 2, log), newTestSchedule(openFolder(t, dir), 2, log)
		restored.Log = first.Log // both write to one buffer, which needs one lock
		state := restored.State
		restored.State = func(ctx context.Context) (snapshot.Snapshot, error) {
			s, err := state(ctx)
			s.Meta.ClusterIncarnation = 5
			return s, err
		}
		runFor(t, first, 90*time.Minute) // saves at 0:00 and 1:00
		var running sync.WaitGroup
		running.Go(func() { runFor(t, first, 4*time.Hour+time.Minute) })
		runFor(t, restored, 4*time.Hour+time.Minute)
		running.Wait()
		files, err := first.Store.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, f := range files {
			got = append(got, fmt.Sprintf("%d %s", f.Incarnation, f.Time.Format("15:04")))
		}
		if want := []string{"0 04:00", "5 04:30", "0 05:00", "5 05:30"}; !slices.Equal(got, want) {
			t.Errorf("there are backups %v, want %v\n%s", got, want, log)
		}
	})
}

// Without its volume, the folder of the backups may be on the disk of the data folder.
func TestBackupsOnTheDiskOfTheData(t *testing.T) {
	dir, data := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		log := &logged{}
		s := newTestSchedule(&folderStore{dir: dir, Writer: "m1", DataDir: data}, 1, log)
		runFor(t, s, 90*time.Minute)
		if strings.Count(log.String(), "saved a backup") != 2 || strings.Count(log.String(), "mount the volume") != 1 {
			t.Errorf("after two backups, the log says\n%s", log)
		}
	})
}

// Two members that both take themselves for the metasrv leader may remove old backups at the same
// time. One good backup stays in any case.
func TestTwoLeadersKeepABackup(t *testing.T) {
	first := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0), Revision: 1}
	second := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0), Revision: 2}
	both := []File{{Name: first}, {Name: second}}
	removed := append(expiredBackups(both, first, 1), expiredBackups(both, second, 1)...)
	if len(removed) != 1 || removed[0].Name != first {
		t.Errorf("of two backups, %v were removed", removed)
	}
	// The clock of the other member was ahead.
	if removed := expiredBackups(both, first, 1); len(removed) > 0 {
		t.Errorf("the backup that was just saved is removed: %v", removed)
	}
}

// A backup of a member whose clock was a year ahead doesn't delay the next ones.
func TestBackupOfTheFuture(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "metasrv-77-20010101T120000Z-r1.snap"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		log, store := &logged{}, openFolder(t, dir)
		runFor(t, newTestSchedule(store, 3, log), 90*time.Minute)
		if got := times(t, store); !slices.Equal(got, []string{"00:00", "01:00", "12:00"}) {
			t.Errorf("there are backups from %v\n%s", got, log)
		}
	})
}

// Backups are overdue after two intervals, but not before the schedule has had time to save one.
func TestOverdue(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	for _, c := range []struct {
		began, last time.Duration // before now
		want        bool
	}{
		{time.Hour, 119 * time.Minute, false},
		{time.Hour, 121 * time.Minute, true},
		{14 * time.Minute, 121 * time.Minute, false},
	} {
		s := NewSchedule()
		s.Store, s.Interval = &folderStore{}, time.Hour
		s.startedAt.Store(now.Add(-c.began).Unix())
		s.lastSuccess.Store(now.Add(-c.last).Unix())
		if last, got := s.Overdue(now); got != c.want {
			t.Errorf("began %s ago, last backup %s ago (%s): overdue is %t", c.began, c.last, last, got)
		}
	}
	if _, overdue := NewSchedule().Overdue(now); overdue {
		t.Error("backups that nobody has configured are overdue")
	}
}

// A new metasrv leader reports old backups as soon as its own attempt has failed. The failure of an
// earlier term doesn't count. If the leader can't list the backups, it names no time, because other
// leaders may have saved later backups.
func TestOverdueAfterAFailure(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "not-mounted")
	synctest.Test(t, func(t *testing.T) {
		s := newTestSchedule(&folderStore{dir: dir}, 1, &logged{})
		s.lastSuccess.Store(time.Now().AddDate(0, 0, -3).Unix())
		overdueInTerm := func() bool {
			var term sync.WaitGroup
			defer term.Wait()
			term.Go(func() { runFor(t, s, time.Minute) })
			time.Sleep(time.Second)
			last, overdue := s.Overdue(time.Now())
			if !last.IsZero() {
				t.Errorf("the time %s of an earlier term counts as the last backup", last)
			}
			return overdue
		}
		if !overdueInTerm() {
			t.Error("no recent backup is known and the attempt has failed, but backups are not overdue")
		}
		s.State = func(ctx context.Context) (snapshot.Snapshot, error) {
			<-ctx.Done()
			return snapshot.Snapshot{}, ctx.Err()
		}
		if overdueInTerm() {
			t.Error("backups are overdue during the first attempt of a term")
		}
	})
}

// Overdue returns the time of the last backup once the store has listed its backups.
func TestOverdueNamesTheLastBackup(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, saved := newTestSchedule(openFolder(t, dir), 1, &logged{}), time.Now()
		var term sync.WaitGroup
		defer term.Wait()
		term.Go(func() { runFor(t, s, time.Minute) })
		time.Sleep(time.Second)
		if last, overdue := s.Overdue(saved.Add(3 * time.Hour)); !overdue || !last.Equal(saved) {
			t.Errorf("overdue is %t, and the last backup is from %s; want true and %s", overdue, last, saved)
		}
	})
}
