package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// scalingAdvice is the payload of a scaling event from metasrv.
type scalingAdvice struct {
	DecisionID uint64 `json:"decision_id,string"`
	NodeID     uint64 `json:"node_id,string"`
	Reason     string `json:"reason"`
}

// datanodeManager starts and removes datanodes. Both operations are idempotent.
type datanodeManager interface {
	start(ctx context.Context, id uint64) error
	remove(ctx context.Context, id uint64, reason string) error
}

// adviceReceiver is the webhook handler for metasrv's scaling events. It executes each decision
// once, ignoring duplicates.
type adviceReceiver struct {
	ctx       context.Context // cancels running decisions
	secret    []byte
	scheduler metasrvpb.SchedulerClient
	datanodes datanodeManager
	log       *slog.Logger

	mu   sync.Mutex
	seen map[uint64]bool // keyed by decision id
	wg   sync.WaitGroup
}

func (r *adviceReceiver) wait() { r.wg.Wait() }

// serve resumes unfinished decisions, and then serves the webhook until r.ctx is done. stop must
// cancel r.ctx.
func (r *adviceReceiver) serve(listen string, stop func()) error {
	defer r.wait()
	defer stop() // don't wait for drains, which can take a day; the next run resumes them
	if err := r.resumeDecisions(); err != nil && r.ctx.Err() == nil {
		return err
	}
	server := &http.Server{Addr: listen, Handler: r, ReadHeaderTimeout: 5 * time.Second}
	defer context.AfterFunc(r.ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// ServeHTTP verifies and acknowledges an event, and executes it in the background.
func (r *adviceReceiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, req.Body, 1<<20))
	if err == nil {
		err = verifySignature(r.secret, req.Header, body, time.Now())
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusUnauthorized)
		return
	}
	var event struct {
		ID, Type string
		Data     scalingAdvice
	}
	if err := json.Unmarshal(body, &event); err != nil || !slices.Contains(eventTypes, event.Type) {
		http.Error(w, "this is no advice about datanodes", http.StatusBadRequest)
		return
	}
	r.startDecision(event.Type, event.Data)
	w.WriteHeader(http.StatusNoContent)
}

// eventTypes lists the CloudEvent types, indexed by metasrvpb.DecisionKind.
var eventTypes = []string{
	metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE:     "metasrv.datanode.add",
	metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE:  "metasrv.datanode.remove",
	metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE: "metasrv.datanode.replace",
}

// resumeDecisions continues the decisions that a previous run of the platform accepted but did not
// finish.
func (r *adviceReceiver) resumeDecisions() error {
	list, err := r.scheduler.ListDecisions(r.ctx, &metasrvpb.ListDecisionsRequest{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, State: metasrvpb.DecisionState_DECISION_STATE_RUNNING,
	})
	for _, d := range list.GetDecisions() {
		r.startDecision(eventTypes[d.Kind], scalingAdvice{d.DecisionId, d.FromNodeId, d.Reason})
	}
	return err
}

// startDecision executes a decision in the background, unless it was already started.
func (r *adviceReceiver) startDecision(kind string, a scalingAdvice) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen[a.DecisionID] {
		return
	}
	r.seen[a.DecisionID] = true
	r.wg.Go(func() {
		if err := r.execute(kind, a); err != nil {
			r.log.Error("the advice was not followed", "decision", a.DecisionID, "error", err)
		}
	})
}

func (r *adviceReceiver) execute(kind string, a scalingAdvice) error {
	// Report the decision as accepted before acting on it. metasrv rejects the report if the
	// decision must not be executed, because it has expired or is only advisory.
	if err := r.reportOutcome(a, metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, ""); err != nil {
		return err
	}
	r.log.Info("following advice", "decision", a.DecisionID, "kind", kind, "node_id", a.NodeID, "reason", a.Reason)
	var err error
	if kind != eventTypes[metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE] {
		// Derive the node id from the decision id, so that a redelivered event can't add a second
		// datanode.
		err = r.datanodes.start(r.ctx, 1000+a.DecisionID)
	}
	if err == nil && a.NodeID != 0 {
		err = r.datanodes.remove(r.ctx, a.NodeID, a.Reason)
	}
	switch {
	case r.ctx.Err() != nil:
		return r.ctx.Err() // the next run resumes the decision
	case err != nil:
		return errors.Join(err, r.reportOutcome(a, metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED, err.Error()))
	}
	return r.reportOutcome(a, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE, "")
}

const (
	// reportRetryDelay is the delay between retries of ReportDecision.
	reportRetryDelay = 5 * time.Second
	// maxReasonBytes is metasrv's size limit for the reason in ReportDecision.
	maxReasonBytes = 1000
)

// reportOutcome sends a decision's outcome to metasrv. It retries transient errors indefinitely,
// because metasrv waits up to two days for the outcome before making further decisions.
func (r *adviceReceiver) reportOutcome(a scalingAdvice, outcome metasrvpb.DecisionOutcome, reason string) error {
	reason = strings.ToValidUTF8(reason, "?")
	req := &metasrvpb.ReportDecisionRequest{
		DecisionId: a.DecisionID, Outcome: outcome, Reporter: "tsdb platform", Reason: strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], ""),
	}
	for {
		_, err := r.scheduler.ReportDecision(r.ctx, req)
		if err == nil || isPermanentError(err) {
			return err
		}
		r.log.Warn("metasrv has not taken a report yet", "decision", a.DecisionID, "outcome", outcome.String(), "error", err)
		if !sleep.For(r.ctx, reportRetryDelay) {
			return r.ctx.Err()
		}
	}
}

// isPermanentError reports whether err is a permanent metasrv error that a retry can't fix.
func isPermanentError(err error) bool {
	e, ok := errors.AsType[*metasrv.Error](err)
	return ok && slices.Contains([]metasrv.Kind{metasrv.KindInvalidArgument, metasrv.KindNotFound, metasrv.KindFailedPrecondition, metasrv.KindUnimplemented}, e.Kind)
}

func parseSecret(text string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), "whsec_")
	secret, err := base64.StdEncoding.DecodeString(encoded)
	if !ok || err != nil || len(secret) == 0 {
		return nil, errors.New("the secret must be whsec_ and then base64")
	}
	return secret, nil
}

// verifySignature checks a request's signature and timestamp according to the Standard Webhooks
// specification.
func verifySignature(secret []byte, h http.Header, body []byte, now time.Time) error {
	timestamp := h.Get("webhook-timestamp")
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || now.Sub(time.Unix(seconds, 0)).Abs() > 5*time.Minute {
		return errors.New("the time stamp is missing, or more than 5 minutes off")
	}
	want := signature(secret, h.Get("webhook-id"), timestamp, body)
	for got := range strings.FieldsSeq(h.Get("webhook-signature")) {
		if hmac.Equal([]byte(got), []byte(want)) {
			return nil
		}
	}
	return errors.New("the signature is wrong")
}

func signature(secret []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, secret)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
