package server

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const (
	// answerRoom is the size in bytes of the answers below answers.large that a member makes and
	// sends at a time.
	answerRoom = 128 << 20
	// leastAnswer is the size in bytes from which an answer needs room. Its final size is not known
	// while it is made. So it first gets firstRoom. If it exceeds that, it gets answers.large,
	// which is enough for each of these answers.
	leastAnswer, firstRoom = copied, 256 << 10
	// waitingForRoom is the number of answers above firstRoom that may wait for more room.
	waitingForRoom = 256
	// takingTime is how long an answer keeps its room while its client doesn't read it.
	takingTime = 5 * time.Second
	// lateBytes limits the size in bytes of the answers whose clients take longer than takingTime.
	lateBytes = 128 << 20
	// roomShare is the part of the process's memory limit that each kind of answer may have.
	// leastRoomForAnswers is how much each kind has at least.
	roomShare, leastRoomForAnswers = 16, 16 << 20
)

// within returns bytes, or less if the process has little memory. memory is Go's memory limit.
func within(memory int64, bytes int64) int64 {
	return min(bytes, max(memory/roomShare, leastRoomForAnswers))
}

// roomFor returns how much room an answer needs while it is made.
func (a *answers) roomFor(size int) int64 {
	switch {
	case size < leastAnswer:
		return 0
	case size < firstRoom:
		return firstRoom
	}
	return int64(max(a.large, firstRoom))
}

// takeRoom gets the room that an answer of this size needs. Before it waits, it gives back the room
// that the answer has, so that answers can't wait for each other. It returns ErrOverloaded if too
// many others wait.
func (e *entries) takeRoom(size int) error {
	need := e.roomFor(size)
	if need <= e.taken {
		return nil
	}
	e.leaveRoom(0)
	if !e.memory.TryAcquire(need) {
		if need > firstRoom {
			defer e.waitingForRoom.Add(-1)
			if e.waitingForRoom.Add(1) > waitingForRoom {
				return metasrv.ErrOverloaded.With("%d others wait until clients have read their answers: ask for smaller pages, or later", waitingForRoom)
			}
		}
		if err := e.memory.Acquire(e.ctx, need); err != nil {
			return context.Cause(e.ctx)
		}
	}
	e.taken = need
	return nil
}

// leaveRoom gives back the room above this number of bytes.
func (e *entries) leaveRoom(bytes int64) {
	if e.taken > bytes {
		e.memory.Release(e.taken - bytes)
		e.taken = bytes
	}
}

// late has the answers that clients take long to read. If they take too much memory, the connection
// with the oldest one is closed.
type late struct {
	// most is the size limit in bytes.
	most int
	// closing is called with the address of the client before a connection is closed. It is set
	// before the first answer, and may be nil.
	closing func(client netip.Addr)

	mu      sync.Mutex
	bytes   int
	answers []*lateAnswer
}

// lateAnswer is an answer that is being sent. late.mu guards over, which is set when it is sent or
// given up.
type lateAnswer struct {
	bytes int
	conn  *admit.Conn
	over  bool
}

// add adds an answer, unless it is over. A connection that is closed ends all of its answers.
func (l *late) add(a *lateAnswer) {
	l.mu.Lock()
	var surplus []*admit.Conn
	if !a.over {
		l.answers = append(l.answers, a)
		l.bytes += a.bytes
	}
	for l.bytes > l.most && len(l.answers) > 1 { // a single answer may be larger
		conn := l.answers[0].conn
		surplus = append(surplus, conn)
		l.drop(func(other *lateAnswer) bool { return other.conn == conn })
	}
	l.mu.Unlock()
	for _, conn := range surplus {
		if l.closing != nil {
			l.closing(conn.Client)
		}
		_ = conn.Close()
	}
}

// end records that an answer is sent or given up.
func (l *late) end(a *lateAnswer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !a.over {
		l.drop(func(other *lateAnswer) bool { return other == a })
		a.over = true
	}
}

// drop removes the answers for which isOver returns true. l.mu is held.
func (l *late) drop(isOver func(*lateAnswer) bool) {
	l.answers = slices.DeleteFunc(l.answers, func(a *lateAnswer) bool {
		if !isOver(a) {
			return false
		}
		a.over = true
		l.bytes -= a.bytes
		return true
	})
}
