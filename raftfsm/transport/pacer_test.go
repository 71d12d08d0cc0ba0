package transport

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

func never(raft.ServerID) bool { return false }

func always(raft.ServerID, uint64) bool { return true }

// replicateTo sends messages of 1 MB to a member for ten seconds, and returns the number of bytes
// that it sent. The member takes 50 ms for each message. Meanwhile written bytes of new entries
// come per second.
func replicateTo(p *pacer, id raft.ServerID, bytesWritten int) int {
	began, sent := time.Now(), 0
	p.bytesWritten = func() uint64 { return uint64(time.Since(began).Seconds() * float64(bytesWritten)) }
	entries := []*raft.Log{{Data: make([]byte, 1<<19)}, {Data: make([]byte, 1<<19)}}
	for time.Since(began) < 10*time.Second {
		at := time.Now()
		time.Sleep(50 * time.Millisecond)
		p.throttleAfterSend(id, entries, at)
		sent += 1 << 20
	}
	return sent
}

func TestNonvotersAreRateLimited(t *testing.T) {
	for name, tt := range map[string]struct {
		id           raft.ServerID
		bytesWritten int
		want         int // bytes per second
	}{
		"a voter":                   {"voter", 0, 20 << 20},
		"a member that was added":   {"added", 0, nonvoterBytesPerSecond},
		"while little is written":   {"added", 1 << 20, nonvoterBytesPerSecond},
		"while more is written":     {"added", 6 << 20, 12 << 20},
		"while too much is written": {"added", 50 << 20, 20 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &pacer{nonvoter: func(id raft.ServerID) bool { return id == "added" }, closed: make(chan struct{})}
				if got := replicateTo(p, tt.id, tt.bytesWritten) / 10; got < tt.want*9/10 || got > tt.want*11/10 {
					t.Errorf("%d bytes a second, want about %d", got, tt.want)
				}
			})
		})
	}
}

func TestStateIsSentSlowlyToMembersThatDontVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{nonvoter: func(id raft.ServerID) bool { return id == "added" }, isUrgent: never, replicatesTo: always, closed: make(chan struct{})}
		state := make([]byte, 2*snapshotBytesPerSecond)
		for id, want := range map[raft.ServerID]time.Duration{"voter": 0, "added": 2 * time.Second} {
			began := time.Now()
			got, err := io.ReadAll(p.throttleSnapshot(id, 1, bytes.NewReader(state)))
			if took := time.Since(began); err != nil || len(got) != len(state) || took < want*9/10 || took > want {
				t.Errorf("%s: %d bytes, %v after %v, want %v", id, len(got), err, took, want)
			}
		}
	})
}

// If the disk of a member was busy for a while, the member does not get the rest of the snapshot
// faster.
func TestPausesOfAReceiverAreNotMadeUpFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{nonvoter: func(raft.ServerID) bool { return true }, isUrgent: never, replicatesTo: always, closed: make(chan struct{})}
		r := p.throttleSnapshot("added", 1, bytes.NewReader(make([]byte, 2*snapshotBytesPerSecond)))
		if _, err := io.CopyN(io.Discard, r, snapshotChunkBytes); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		began := time.Now()
		if _, err := io.Copy(io.Discard, r); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < 2*time.Second*9/10 {
			t.Errorf("what takes two seconds was sent in %v", took)
		}
	})
}

// A member that closes does not wait until the next message may be sent.
func TestPaceEndsWithItsTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closed := make(chan struct{})
		p := &pacer{nonvoter: func(raft.ServerID) bool { return true }, closed: closed}
		began := time.Now()
		time.AfterFunc(10*time.Millisecond, func() { close(closed) })
		p.throttleAfterSend("added", []*raft.Log{{Data: make([]byte, nonvoterBytesPerSecond)}}, began)
		if took := time.Since(began); took != 10*time.Millisecond {
			t.Errorf("it waited for %v", took)
		}
	})
}

// One message may be larger than the limit for the longest wait. Later messages must not make up
// for that. They may be small, and the member would lag more and more.
func TestLargeMessagesDontHoldBackLaterOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pacer{nonvoter: func(raft.ServerID) bool { return true }, closed: make(chan struct{})}
		for range 20 {
			p.throttleAfterSend("added", []*raft.Log{{Data: make([]byte, 8*nonvoterBytesPerSecond)}}, time.Now())
		}
		began := time.Now()
		for range 32 {
			p.throttleAfterSend("added", []*raft.Log{{Data: make([]byte, nonvoterBytesPerSecond/32)}}, time.Now())
		}
		if took := time.Since(began); took > time.Second+maxPaceDelay {
			t.Errorf("what takes a second was sent in %v", took)
		}
	})
}

// A pin keeps the log during a transfer, but only up to its limit. If many new entries come, the
// snapshot is sent faster. Otherwise the member would need another snapshot, again and again.
func TestStateIsSentBeforeItsPinGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 16 << 20
		began := time.Now()
		bytesWritten := func() uint64 { return uint64(time.Since(began).Seconds() * maxBytes / 2) }
		held := logstore.NewPins(maxBytes, bytesWritten, nil)
		p := &pacer{nonvoter: func(raft.ServerID) bool { return true }, isUrgent: held.IsTransferUrgent, replicatesTo: always, closed: make(chan struct{})}
		held.BeginTransfer("added", 7)
		if _, err := io.Copy(io.Discard, p.throttleSnapshot("added", 1, bytes.NewReader(make([]byte, 4*snapshotBytesPerSecond)))); err != nil {
			t.Fatal(err)
		}
		if last := held.MaxDroppableIndex(); last != 6 {
			t.Errorf("after %v the log may be dropped up to %d, the member needs 7", time.Since(began), last)
		}
	})
}

// A member that no longer leads, or closes, ends the transfer of a snapshot, because the receiver
// hears no other member meanwhile.
func TestStateOfAnEndedTermIsNotSentToItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		leads := func(_ raft.ServerID, term uint64) bool { return term == 3 && time.Since(began) < time.Second }
		p := &pacer{nonvoter: func(raft.ServerID) bool { return true }, isUrgent: never, replicatesTo: leads, closed: make(chan struct{})}
		_, err := io.Copy(io.Discard, p.throttleSnapshot("added", 3, bytes.NewReader(make([]byte, 4*snapshotBytesPerSecond))))
		if took := time.Since(began); !errors.Is(err, errTransferObsolete) || took > time.Second+maxPaceDelay/10 {
			t.Errorf("ended with %v after %v", err, took)
		}
	})
}
