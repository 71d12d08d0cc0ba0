package objectlog

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func TestFollowerKeepsItsStateAcrossALaterCheckpoint(t *testing.T) {
	store := &storetest.Memory{}
	l := filledLog(t, store)
	st := &state{}
	replay := st.replay()
	restore, restores := replay.Restore, 0
	replay.Restore = func(r io.Reader) error {
		restores++
		return restore(r)
	}
	follower := Follow(testConfig(store), replay)
	must(t, follower.CatchUp(t.Context()))
	snapshot, err := l.Snapshot(st.write)
	must(t, err, l.Checkpoint(t.Context(), snapshot), l.Collect(t.Context()), l.Append(t.Context(), []byte("d")))
	_, err = follower.Open(t.Context(), 2)
	must(t, err)
	if restores != 1 || !slices.Equal(st.batches[1:], []string{"b", "c", "d"}) {
		t.Errorf("%d restores have led to %v", restores, st.batches)
	}
}

func TestFollowerThatHasSeenItsEpochDoesNotOpen(t *testing.T) {
	store := &storetest.Memory{}
	filledLog(t, store)
	follower := Follow(testConfig(store), new(state).replay())
	must(t, follower.CatchUp(t.Context()))
	if _, err := follower.Open(t.Context(), 1); !errors.Is(err, ErrFenced) {
		t.Errorf("got %v", err)
	}
}

func TestMarkEndShowsTheLossOfTheLastBatch(t *testing.T) {
	store := &storetest.Memory{}
	l := filledLog(t, store)
	must(t, store.Delete(t.Context(), []string{testPrefix + logName(4)}), l.MarkEnd(t.Context()))
	if err := Follow(testConfig(store), new(state).replay()).CatchUp(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
}

func mustFindDamage(t *testing.T, cfg Config, replay Replay) *Damage {
	t.Helper()
	damage, err := Examine(t.Context(), cfg, replay)
	if damage == nil {
		t.Fatalf("no damage was found: %v", err)
	}
	return damage
}

// replayOfAtLeast returns a Replay that knows that the log had the given number of batches.
func (s *state) replayOfAtLeast(batches int) Replay {
	replay := s.replay()
	replay.CheckEnd = func(rest [][]byte) error {
		if len(s.batches)+len(rest) < batches {
			return errors.New("too few batches")
		}
		return nil
	}
	return replay
}

func TestLostLastBatchFailsTheOpeningUntilItIsBack(t *testing.T) {
	store := &storetest.Memory{}
	filledLog(t, store)
	putBack := loseObject(t, store, testPrefix+logName(4))
	if _, err := Open(t.Context(), testConfig(store), 2, new(state).replayOfAtLeast(3)); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v", err)
	}
	putBack()
	_, err := Open(t.Context(), testConfig(store), 3, new(state).replayOfAtLeast(3))
	must(t, err)
}

func TestLateBatchDoesNotContinueASalvagedLog(t *testing.T) {
	store := &storetest.Memory{}
	owner := filledLog(t, store)
	must(t, owner.Append(t.Context(), []byte("d")), store.Delete(t.Context(), []string{testPrefix + logName(4), testPrefix + logName(5)}))
	st := &state{}
	damage := mustFindDamage(t, testConfig(store), st.replayOfAtLeast(4))
	must(t, damage.Overwrite(t.Context(), 1, st.write), owner.Append(t.Context(), []byte("late")))
	_, err := Open(t.Context(), testConfig(store), 2, st.replay())
	if err != nil || !slices.Equal(st.batches[1:], []string{"b"}) {
		t.Errorf("the region has opened with %v (%v)", st.batches, err)
	}
}

func TestExamineFindsNoDamageInAnIntactLog(t *testing.T) {
	store := &storetest.Memory{}
	filledLog(t, store)
	if damage, err := Examine(t.Context(), testConfig(store), new(state).replay()); damage != nil || err != nil {
		t.Errorf("got %v, %v", damage, err)
	}
}

func TestSalvageKeepsWhatPrecedesTheDamage(t *testing.T) {
	// The objects in order: the manifest, the fence, two batches and two parts.
	for object, kept := range map[int]int{0: 0, 2: 1, 3: 2, 5: 0} {
		store := &storetest.Memory{}
		must(t, filledLog(t, store).Collect(t.Context()))
		store.FlipBit(store.Keys("")[object], 8*headerBytes)
		st := &state{}
		damage := mustFindDamage(t, testConfig(store), st.replay())
		if damage.LostCheckpoint {
			st.batches = nil
		}
		must(t, damage.Overwrite(t.Context(), 1, st.write))
		_, err := Open(t.Context(), testConfig(store), 2, st.replay())
		if err != nil || len(st.batches) != kept {
			t.Errorf("object %d: %d batches are kept (%v), want %d", object, len(st.batches), err, kept)
		}
	}
}

// examinedAndRepaired returns the damage of a log whose lost object is back.
func examinedAndRepaired(t *testing.T, store *storetest.Memory) *Damage {
	filledLog(t, store)
	key := testPrefix + logName(3)
	store.FlipBit(key, 0)
	damage := mustFindDamage(t, testConfig(store), new(state).replay())
	store.FlipBit(key, 0)
	return damage
}

func TestSalvageSparesALogThatWasOpenedMeanwhile(t *testing.T) {
	store := &storetest.Memory{}
	damage := examinedAndRepaired(t, store)
	_, err := Open(t.Context(), testConfig(store), 2, new(state).replay())
	must(t, err)
	if err := damage.Overwrite(t.Context(), 1, new(state).write); !errors.Is(err, ErrFenced) {
		t.Errorf("got %v", err)
	}
}

func TestNobodyOpensALogDuringItsSalvage(t *testing.T) {
	store := &storetest.Memory{}
	must(t, examinedAndRepaired(t, store).Overwrite(t.Context(), 1, func(io.Writer) error {
		if _, err := Open(t.Context(), testConfig(store), 2, new(state).replay()); !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
		return nil
	}))
}

func TestCatchUpNoticesThatItIsBehind(t *testing.T) {
	store := &storetest.Memory{}
	l := filledLog(t, store)
	st := &state{}
	follower := Follow(testConfig(store), st.replay())
	must(t, follower.CatchUp(t.Context()), l.Append(t.Context(), []byte("d")))
	snapshot, err := l.Snapshot((&state{[]string{"all"}}).write)
	must(t, err, l.Checkpoint(t.Context(), snapshot), l.Collect(t.Context()), follower.CatchUp(t.Context()))
	if !slices.Equal(st.batches, []string{"all"}) {
		t.Errorf("the follower has caught up with %v", st.batches)
	}
}
