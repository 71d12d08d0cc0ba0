package trail_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/audit/trail"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// store is the replicated state of a test. It fails while err is set.
type store struct {
	mu    sync.Mutex
	err   error
	calls []string
	next  uint64
	t     *testing.T
}

func (s *store) store(_ context.Context, r *storagepb.RecordCalls) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	for i, c := range r.Calls {
		if size := proto.Size(c); size > audit.MaxBytes {
			s.t.Errorf("a call has %d bytes", size)
		}
		if number := r.First + uint64(i); number <= s.next {
			continue
		} else if s.next = number; c.Count > 1 {
			s.calls = append(s.calls, fmt.Sprintf("%s×%d", c.Object, c.Count))
			continue
		}
		s.calls = append(s.calls, c.Object)
	}
	return nil
}

func (s *store) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
}

func (s *store) has() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.calls, " ")
}

func start(t *testing.T, log trail.Log) (*trail.Trail, *store) {
	s := &store{t: t}
	return trail.Start(trail.Config{Member: "m1", Log: log, Store: s.store, Logger: slog.New(slog.DiscardHandler)}), s
}

func call(who, object string) *metasrvpb.AuditedCall {
	return &metasrvpb.AuditedCall{TimeMs: time.Now().UnixMilli(), Who: who, Method: "Cluster/Configure", Object: object, Outcome: audit.OK}
}

func finish(t *testing.T, tr *trail.Trail) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := tr.Close(ctx); err != nil {
		t.Error(err)
	}
}

// A call waits until its record is stored, unless the state accepts no records at the moment. Those
// are stored later.
func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		tr.Add(call("ann", "a"), false).Wait(t.Context())
		if got := s.has(); got != "a" {
			t.Errorf("after the wait, the state has %q", got)
		}
		s.fail(metasrv.ErrNotLeader)
		began := time.Now()
		tr.Add(call("ann", "b"), false).Wait(t.Context())
		tr.Add(call("ann", "c"), false).Wait(t.Context())
		if waited := time.Since(began); waited > 0 {
			t.Errorf("calls waited %s for a state that accepts nothing", waited)
		}
		s.fail(nil)
		time.Sleep(2 * time.Second)
		if got := s.has(); got != "a b c" {
			t.Errorf("the state has %q", got)
		}
		finish(t, tr)
	})
}

// Remaining calls are delivered at the end.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		s.fail(metasrv.ErrNotLeader)
		tr.Add(call("ann", "a"), false)
		time.AfterFunc(200*time.Millisecond, func() { s.fail(nil) })
		finish(t, tr)
		if got := s.has(); got != "a" {
			t.Errorf("the state has %q", got)
		}

		tr, s = start(t, nil)
		s.fail(metasrv.ErrNotLeader)
		tr.Add(call("ann", "a"), false)
		began := time.Now()
		if finish(t, tr); time.Since(began) > 2*time.Second {
			t.Errorf("the end took %s", time.Since(began))
		}
	})
}

// A call that can't be stored doesn't hold up others.
func TestRefusedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		s.fail(metasrv.InvalidArgument("calls", "are wrong"))
		tr.Add(call("ann", "a"), false).Wait(t.Context())
		s.fail(nil)
		tr.Add(call("ann", "b"), false).Wait(t.Context())
		if got := s.has(); got != "b" {
			t.Errorf("the state has %q", got)
		}
		finish(t, tr)
	})
}

// Repeated calls are counted, however many callers and objects there are.
func TestRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		for range 1000 {
			tr.Add(call("ann", "a"), true)
		}
		synctest.Wait()
		if got := s.has(); got != "a" {
			t.Errorf("at first, the state has %q", got)
		}
		time.Sleep(11 * time.Second)
		if got := s.has(); got != "a a×999" {
			t.Errorf("after the window, the state has %q", got)
		}
		time.Sleep(20 * time.Second)
		tr.Add(call("ann", "a"), true)
		synctest.Wait()
		if got := s.has(); got != "a a×999 a" {
			t.Errorf("after a pause, the state has %q", got)
		}
		for i := range 100 {
			tr.Add(call("bob", fmt.Sprint("o", i)), true)
		}
		for i := range 100_000 {
			tr.Add(call(fmt.Sprint("c", i), ""), true)
		}
		finish(t, tr)
		stored := strings.Split(s.has(), " ")
		if len(stored) > 250 || !strings.Contains(s.has(), "several objects×79") || !strings.Contains(s.has(), "several callers×99") {
			t.Errorf("the state has %d calls, the last are %q", len(stored), stored[max(0, len(stored)-5):])
		}
	})
}

// A flood of calls by nodes or anonymous callers doesn't displace an operator's calls.
func TestManyCallersHideNoPerson(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		for i := range 1000 {
			node, stranger := call(fmt.Sprint("n", i), "t"), call("", "t")
			node.Role = metasrvpb.Role_ROLE_FRONTEND
			stranger.Outcome, stranger.Address = "UNAUTHENTICATED", fmt.Sprintf("10.0.0.%d", i)
			tr.Add(node, true)
			tr.Add(stranger, true)
		}
		tr.Add(call("ann", "by-ann"), true)
		finish(t, tr)
		if !strings.Contains(s.has(), "by-ann") {
			t.Error("the record of ann is missing")
		}
	})
}

// hung is a log whose disk hangs.
type hung struct{ release chan struct{} }

func (h hung) Write(calls []*metasrvpb.AuditedCall) (int, error) {
	<-h.release
	return len(calls), nil
}

func (hung) Close() error { return nil }

// A member stops also if the disk of its audit log hangs.
func TestHungLogIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := hung{make(chan struct{})}
		tr, _ := start(t, log)
		tr.Add(call("ann", "a"), false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := tr.Close(ctx); err == nil || !strings.Contains(err.Error(), "a call to its disk has not returned") {
			t.Errorf("the log was closed (error: %v)", err)
		}
		close(log.release)
	})
}

// More calls than fit into memory displace the oldest.
func TestLongFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		s.fail(errors.New("unavailable"))
		for i := range 10_005 {
			tr.Add(call("ann", fmt.Sprint(i)), false)
		}
		s.fail(nil)
		finish(t, tr)
		if stored := strings.Split(s.has(), " "); len(stored) != 10_000 || stored[0] != "5" || stored[9999] != "10004" {
			t.Errorf("the state has %d calls, from %s", len(stored), stored[0])
		}
	})
}

func TestLongTextsAreShortened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr, s := start(t, nil)
		long := strings.Repeat("ä", 10_000)
		tr.Add(&metasrvpb.AuditedCall{
			Who: long, Address: long, Method: long, Object: long, Reason: long, RequestId: long, Outcome: long, Error: "\xff" + long,
		}, false).Wait(t.Context())
		finish(t, tr)
		if got := s.has(); !strings.HasSuffix(got, "ä…") {
			t.Errorf("the object is %q", got)
		}
	})
}

// The lines are written at any log level.
func TestToLogger(t *testing.T) {
	var out bytes.Buffer
	log := trail.ToLogger(slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelError})))
	if n, err := log.Write([]*metasrvpb.AuditedCall{call("ann", "a"), call("bob", "b")}); n != 2 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	if lines := slices.Collect(strings.Lines(out.String())); len(lines) != 2 || !strings.Contains(lines[1], `"msg":"audit"`) || !strings.Contains(lines[1], `"who":"bob"`) {
		t.Errorf("%q", lines)
	}
}
