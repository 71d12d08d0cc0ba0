package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeScheduler has one decision that an earlier process of the platform has accepted.
type fakeScheduler struct {
	metasrvpb.SchedulerClient
	decision *metasrvpb.Decision

	mu sync.Mutex
	// errors has the errors for the next reports. reports has the accepted reports.
	errors  []error
	reports []*metasrvpb.ReportDecisionRequest
}

func (f *fakeScheduler) ListDecisions(context.Context, *metasrvpb.ListDecisionsRequest, ...grpc.CallOption) (*metasrvpb.ListDecisionsResponse, error) {
	return &metasrvpb.ListDecisionsResponse{Decisions: []*metasrvpb.Decision{f.decision}}, nil
}

func (f *fakeScheduler) ReportDecision(_ context.Context, r *metasrvpb.ReportDecisionRequest, _ ...grpc.CallOption) (*metasrvpb.ReportDecisionResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.errors) > 0 {
		err := f.errors[0]
		f.errors = f.errors[1:]
		return nil, err
	}
	f.reports = append(f.reports, r)
	return &metasrvpb.ReportDecisionResponse{}, nil
}

func (f *fakeScheduler) outcomes() (all []metasrvpb.DecisionOutcome) {
	for _, r := range f.reports {
		all = append(all, r.Outcome)
	}
	return all
}

func newReceiver(t *testing.T, kind metasrvpb.DecisionKind, nodes datanodeManager) (*adviceReceiver, *fakeScheduler) {
	t.Helper()
	r, s := receiverOf(t, nodes), &fakeScheduler{decision: &metasrvpb.Decision{DecisionId: 12, Kind: kind, FromNodeId: 4}}
	r.scheduler = s
	return r, s
}

const (
	accepted = metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED
	done     = metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE
	refused  = metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED
)

// Reports are retried while metasrv is unavailable, but not after a refusal.
func TestReportsAreRepeated(t *testing.T) {
	for _, test := range []struct {
		name   string
		errors []error
		want   []metasrvpb.DecisionOutcome
	}{
		{"metasrv is away", []error{metasrv.ErrNotReady, context.DeadlineExceeded, nil, metasrv.ErrNotReady}, []metasrvpb.DecisionOutcome{accepted, done}},
		{"the decision has expired", []error{metasrv.ErrDecisionEnded}, nil},
		{"the decision waits for a review", []error{metasrv.ErrDecisionNotAdmitted}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := &fakeDatanodes{}
				r, s := newReceiver(t, metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, nodes)
				s.errors = slices.DeleteFunc(test.errors, func(err error) bool { return err == nil })
				if err := r.resumeDecisions(); err != nil {
					t.Fatal(err)
				}
				r.wait()
				if got := s.outcomes(); !slices.Equal(got, test.want) || len(nodes.removed) != len(test.want)/2 {
					t.Errorf("%v was reported, and datanodes %v were removed, want %v", got, nodes.removed, test.want)
				}
			})
		})
	}
}

// An event that arrives again, or after the platform has resumed its decision, does nothing.
func TestEventIsExecutedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &fakeDatanodes{}
		r, s := newReceiver(t, metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, nodes)
		s.decision.FromNodeId = 0
		if err := r.resumeDecisions(); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			body := `{"specversion":"1.0","id":"77-12","type":"metasrv.datanode.add","data":{"decision_id":"12","reason":"a test"}}`
			req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(body))
			at := fmt.Sprint(time.Now().Unix())
			req.Header.Set("Webhook-Id", "77-12")
			req.Header.Set("Webhook-Timestamp", at)
			req.Header.Set("Webhook-Signature", signature(r.secret, "77-12", at, []byte(body)))
			w := httptest.NewRecorder()
			if r.ServeHTTP(w, req); w.Code != http.StatusNoContent {
				t.Errorf("the platform responds %d: %s", w.Code, w.Body)
			}
		}
		r.wait()
		if !slices.Equal(nodes.started, []uint64{1012}) || len(s.reports) != 2 {
			t.Errorf("datanodes %v were started, and %v reported", nodes.started, s.outcomes())
		}
	})
}

// brokenDatanodes fails each removal with a long error message.
type brokenDatanodes struct{ fakeDatanodes }

func (*brokenDatanodes) remove(context.Context, uint64, string) error {
	return errors.New("x\xe9" + strings.Repeat("é", 1000))
}

func TestReasonIsCutBetweenCharacters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, s := newReceiver(t, metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, &brokenDatanodes{})
		if err := r.resumeDecisions(); err != nil {
			t.Fatal(err)
		}
		r.wait()
		if got := s.outcomes(); !slices.Equal(got, []metasrvpb.DecisionOutcome{accepted, refused}) {
			t.Fatalf("%v was reported", got)
		}
		if reason := s.reports[1].Reason; len(reason) < 900 || len(reason) > 1000 || !utf8.ValidString(reason) {
			t.Errorf("the reason is %q", reason)
		}
	})
}

// slowDatanodes removes datanodes until the platform ends.
type slowDatanodes struct{ fakeDatanodes }

func (*slowDatanodes) remove(ctx context.Context, _ uint64, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// If the address is in use, the platform exits at once, even with work in progress.
func TestTakenAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	r, _ := newReceiver(t, metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, &slowDatanodes{})
	ctx, stop := context.WithCancel(t.Context())
	r.ctx = ctx
	if err := r.serve(l.Addr().String(), stop); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("on an address that is taken: %v, want EADDRINUSE", err)
	}
}
