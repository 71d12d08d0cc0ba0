package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// lockMember is a member with one lock. It treats all holders as existing.
type lockMember struct {
	*fakeMember
	mu sync.Mutex
	// holder is the holder that has the lock, 0 if the lock is free.
	holder uint64
	// used has the method that was executed under each sequence.
	used map[uint64]string
	// If silent is set, requests for the lock get no response. If late is set too, they are
	// executed only by arrive.
	silent, late bool
	lost         []*metasrvpb.LockRequest
	// If broken is set, the lock can't be released.
	broken bool
}

func startLockMember(t *testing.T) *lockMember {
	t.Helper()
	m := &lockMember{used: map[uint64]string{}}
	m.fakeMember = startMemberAt(t, "127.0.0.1:0", func(f *fakeMember) {
		metasrvpb.RegisterLockServer(f.server, metasrvpb.UnimplementedLockServer{})
		metasrvpb.RegisterElectionServer(f.server, metasrvpb.UnimplementedElectionServer{})
		f.unary = m.play
	})
	return m
}

func (m *lockMember) play(ctx context.Context, method string, request proto.Message) (proto.Message, error) {
	switch r := request.(type) {
	case *metasrvpb.OpenSessionRequest:
		return &metasrvpb.OpenSessionResponse{Session: 1}, nil
	case *metasrvpb.OpenHolderRequest:
		return &metasrvpb.OpenHolderResponse{Holder: 7}, nil
	case *metasrvpb.KeepHolderRequest:
		return &metasrvpb.KeepHolderResponse{}, nil
	case *metasrvpb.LockRequest:
		return m.lock(ctx, method, r)
	case *metasrvpb.UnlockRequest:
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.broken {
			return nil, refusal(metasrv.ErrNotReady.With("the member is starting"))
		}
		return &metasrvpb.UnlockResponse{}, m.once(method, r.GetHeader(), func() { m.holder = 0 })
	}
	return &metasrvpb.CloseHolderResponse{}, nil
}

func (m *lockMember) lock(ctx context.Context, method string, r *metasrvpb.LockRequest) (proto.Message, error) {
	m.mu.Lock()
	silent := m.silent
	var err error
	if m.late {
		m.lost = append(m.lost, r)
	} else {
		err = m.once(method, r.GetHeader(), func() { m.holder = r.GetHolder() })
	}
	m.mu.Unlock()
	if silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &metasrvpb.LockResponse{Key: []byte("key"), FencingToken: 1}, err
}

// once executes a request as the cluster does: only one request for each id.
func (m *lockMember) once(method string, h *metasrvpb.RequestHeader, execute func()) error {
	sequence := h.GetRequestId().GetSequence()
	switch earlier := m.used[sequence]; {
	case sequence == 0 || earlier == "":
		execute()
		m.used[sequence] = method
	case earlier != method:
		return refusal(metasrv.InvalidArgument("header.request_id", "was used for another request"))
	}
	return nil
}

// arrive executes the late requests for the lock.
func (m *lockMember) arrive() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.lost {
		_ = m.once(metasrvpb.Lock_Lock_FullMethodName, r.GetHeader(), func() { m.holder = r.GetHolder() })
	}
}

func (m *lockMember) set(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *lockMember) isHeld() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.holder != 0
}

// open returns a holder whose requests have short timeouts.
func (m *lockMember) open(t *testing.T) *Holder {
	t.Helper()
	c := dial(t, func(cfg *Config) { cfg.AttemptTimeout, cfg.CallTimeout = 500*time.Millisecond, 5*time.Second }, m.addr)
	h, err := c.OpenHolder(t.Context(), HolderConfig{TTL: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close(context.Background()) })
	return h
}

// If a lock is granted to a call that has ended, the client releases it as soon as possible, while
// the holder lives on.
func TestGrantWithoutACallerIsGivenBackLater(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		h := m.open(t)
		m.set(func() { m.silent, m.broken = true, true })
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if _, err := h.TryLock(ctx, "x"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a request without a response: %v", err)
		}
		if !m.isHeld() {
			t.Fatal("the member did not grant the lock")
		}
		m.set(func() { m.silent, m.broken = false, false })
		eventually(t, "the lock is given back", func() bool { return !m.isHeld() })
		if _, err := h.TryLock(t.Context(), "x"); err != nil {
			t.Errorf("the same holder asks again: %v", err)
		}
	})
}

// A request for a lock that arrives after its call has ended does not take the lock.
func TestLateRequestTakesNoLock(t *testing.T) {
	for name, ask := range map[string]func(*Holder, context.Context, string) (*Lock, error){"lock": (*Holder).Lock, "try": (*Holder).TryLock} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m := startLockMember(t)
				h := m.open(t)
				m.set(func() { m.silent, m.late = true, true })
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				defer cancel()
				if _, err := ask(h, ctx, "x"); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("a request without a response: %v", err)
				}
				m.arrive()
				if len(m.lost) == 0 || m.isHeld() {
					t.Errorf("%d requests arrived late, the lock is held: %t", len(m.lost), m.isHeld())
				}
			})
		})
	}
}

// If one call releases a lock twice, another call of the same holder keeps its new lock.
func TestSecondUnlockTakesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		h := m.open(t)
		first, err := h.Lock(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		if err := first.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		second, err := h.Lock(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		if err := first.Unlock(t.Context()); err != nil {
			t.Errorf("the second unlock: %v", err)
		}
		if !m.isHeld() || second.Valid() != nil {
			t.Errorf("the lock is held: %t; its caller is told %v", m.isHeld(), second.Valid())
		}
	})
}

// A failed Unlock returns an error, and the client releases the lock later.
func TestFailedUnlockIsRepeated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		h := m.open(t)
		l, err := h.Lock(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		m.set(func() { m.broken = true })
		if err := l.Unlock(t.Context()); !errors.Is(err, metasrv.ErrNotReady) {
			t.Errorf("the lock was not given back, and its caller is told %v", err)
		}
		m.set(func() { m.broken = false })
		if err := l.Unlock(t.Context()); err != nil || m.isHeld() {
			t.Errorf("the second unlock: %v; the lock is held: %t", err, m.isHeld())
		}
	})
}

// observe serves an election without candidates. It returns a channel that gets a value whenever a
// stream ends.
func (m *lockMember) observe() (ended chan struct{}) {
	ended = make(chan struct{}, 100)
	m.onStream(func(_ string, stream grpc.ServerStream) error {
		defer func() { ended <- struct{}{} }()
		if err := stream.RecvMsg(&metasrvpb.LeaderRequest{}); err != nil {
			return err
		}
		if err := stream.SendMsg(&metasrvpb.LeaderResponse{}); err != nil {
			return err
		}
		<-stream.Context().Done()
		return stream.Context().Err()
	})
	return ended
}

// When an observer stops, its stream ends too, even if its context lives on.
func TestObserverEndsItsStream(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		ended := m.observe()
		enough := errors.New("enough")
		c := dial(t, nil, m.addr)
		if err := c.ObserveElection(t.Context(), "e", func(*metasrvpb.ElectedCandidate) error { return enough }); !errors.Is(err, enough) {
			t.Errorf("ended with %v", err)
		}
		select {
		case <-ended:
		case <-time.After(5 * time.Second):
			t.Error("the stream goes on")
		}
	})
}

// ObserveElection ends when the client is closed.
func TestObserverHearsThatTheClientIsClosed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		m.observe()
		c := dial(t, nil, m.addr)
		heard, done := make(chan struct{}, 1), make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			done <- c.ObserveElection(ctx, "e", func(*metasrvpb.ElectedCandidate) error { heard <- struct{}{}; return nil })
		}()
		<-heard
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-done:
			if !errors.Is(err, errClosed) {
				t.Errorf("ended with %v", err)
			}
		case <-time.After(5 * time.Second):
			cancel()
			t.Errorf("goes on after Close; it ended with its context: %v", <-done)
		}
	})
}

// An invalid name is refused each time, and leaves no claim to withdraw.
func TestInvalidNameIsRefusedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startLockMember(t)
		h := m.open(t)
		m.onUnary(func(ctx context.Context, method string, request proto.Message) (proto.Message, error) {
			if r, ok := request.(interface{ GetName() []byte }); ok && len(r.GetName()) == 0 {
				return nil, refusal(metasrv.InvalidArgument("name", "is empty"))
			}
			return m.play(ctx, method, request)
		})
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := h.Lock(ctx, "")
			cancel()
			wantIs(t, err, metasrv.ErrInvalidArgument)
		}
		if n := m.count(metasrvpb.Lock_Unlock_FullMethodName); n > 0 {
			t.Errorf("a lock that nobody has was given back %d times", n)
		}
	})
}
