package machine

import (
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// fill lets sessions remember results of 4 MiB each until a result is refused. It returns the
// sessions.
func (f *clockFixture) fill(t *testing.T, value string, each uint64) (sessions []uint64) {
	t.Helper()
	for len(sessions) <= 2*hardResultLimit/len(value) {
		session := f.open()
		sessions = append(sessions, session)
		for sequence := range each {
			if _, err := ResultOf(f.use(session, sequence+1, 0, value)); err != nil {
				refused(t, f.use(session, sequence+1, 0, value), metasrv.ErrSessionFull)
				return sessions
			}
		}
	}
	t.Fatalf("%d sessions remember results of %d MiB", len(sessions), totalSessionMemory(f.View())>>20)
	return nil
}

// The results of all sessions together are limited. A few clients that acknowledge nothing don't
// stop the others. They can continue when they acknowledge results.
func TestResultsOfAllSessionsAreBounded(t *testing.T) {
	f := newClockFixture(t)
	f.pos.Version = resultLimitsVersion
	value := string(make([]byte, 4<<20))
	f.do(put, &storagepb.Put{Key: []byte("a"), Value: []byte(value)})

	greedy := f.fill(t, value, 2)
	if all := totalSessionMemory(f.View()); all > softResultLimit+2*uint64(len(value)) {
		t.Errorf("%d sessions with two results each have %d MiB", len(greedy), all>>20)
	}
	f.do(put, &storagepb.Put{Key: []byte("a"), Value: []byte("1")})
	modest := f.open()
	if _, err := ResultOf(f.use(modest, 1, 0, "1")); err != nil {
		t.Errorf("a session without results: %v", err)
	}
	f.do(put, &storagepb.Put{Key: []byte("a"), Value: []byte(value)})
	f.fill(t, value, 1)
	if all := totalSessionMemory(f.View()); all > hardResultLimit+uint64(len(value)) || f.resultMemory != all {
		t.Errorf("all sessions have %d MiB, %d MiB are counted", all>>20, f.resultMemory>>20)
	}
	refused(t, f.use(modest, 2, 1, "1"), metasrv.ErrSessionFull)

	// An acknowledgement also counts if its request is refused.
	for _, session := range greedy[:len(greedy)-1] {
		f.use(session, 3, 2, "1")
	}
	if _, err := ResultOf(f.use(modest, 2, 1, "1")); err != nil {
		t.Errorf("after others have acknowledged: %v", err)
	}
	again := New(testApplier{})
	again.Reset(f.View())
	if again.resultMemory != f.resultMemory || f.resultMemory != totalSessionMemory(f.View()) {
		t.Errorf("counted are %d, from the state %d", f.resultMemory, again.resultMemory)
	}
}

// While members of an earlier build exist, there is no limit for all sessions together.
func TestEarlierVersionsRememberAllResults(t *testing.T) {
	f := newClockFixture(t)
	f.pos.Version = resultLimitsVersion - 1
	f.resultMemory = hardResultLimit // as if other sessions had them
	if _, err := ResultOf(f.use(f.open(), 1, 0, "1")); err != nil {
		t.Error(err)
	}
}
