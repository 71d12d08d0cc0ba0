package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server"
)

const secretText = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

// fakeDatanodes records what the platform does.
type fakeDatanodes struct {
	mu      sync.Mutex
	started []uint64
	removed []uint64
}

func (f *fakeDatanodes) start(_ context.Context, id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.started = append(f.started, id)
	return nil
}

func (f *fakeDatanodes) remove(_ context.Context, id uint64, _ string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removed = append(f.removed, id)
	if id == 9 {
		return errors.New("there is no datanode 9")
	}
	return nil
}

// startMetasrv starts a member that sends its advice to a platform, and that asks for certificates
// and roles. It also returns the client of an admin.
func startMetasrv(t *testing.T, platform string, ca *certstest.CA, changes ...func(*server.Config, *client.Config)) (*server.Server, *client.Client) {
	t.Helper()
	cfg, admin := membertest.SocketConfig(t), client.Config{TLS: ca.Client("admin", "admin")}
	cfg.TLS, cfg.Auth = ca.Member("m1"), true
	cfg.PlatformURL, cfg.PlatformSecretFile = platform, writeSecret(t)
	for _, change := range changes {
		change(&cfg, &admin)
	}
	m := membertest.Start(t, cfg)
	return m, membertest.Connect(t, m, admin)
}

// receiverOf returns the receiver of a platform with some datanodes. It has no scheduler yet.
func receiverOf(t *testing.T, nodes datanodeManager) *adviceReceiver {
	t.Helper()
	secret, err := parseSecret(secretText)
	if err != nil {
		t.Fatal(err)
	}
	return &adviceReceiver{ctx: t.Context(), secret: secret, datanodes: nodes, log: slog.New(slog.DiscardHandler), seen: map[uint64]bool{}}
}

// writeSecret returns a file with the secret.
func writeSecret(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(secretText), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// decide returns advice that a person has approved.
func decide(kind metasrvpb.DecisionKind, node uint64) *metasrvpb.Decision {
	return &metasrvpb.Decision{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Kind: kind, FromNodeId: node,
		State: metasrvpb.DecisionState_DECISION_STATE_ADMITTED, Reason: "a test", Reviewer: "ann", DecidedAtMs: time.Now().UnixMilli(),
	}
}

// removal returns an accepted decision to remove a datanode. metasrv sends no removal until it has
// a history of loads, so the test must call sendRemoval. TestRemovalIsDelivered waits for the
// history.
func removal(node uint64) *metasrvpb.Decision {
	d := decide(metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, node)
	d.State, d.StartedAtMs = metasrvpb.DecisionState_DECISION_STATE_RUNNING, d.DecidedAtMs
	return d
}

// sendRemoval sends the signed event of a removal to the platform.
func sendRemoval(ctx context.Context, t *testing.T, url string, decision, node uint64) {
	t.Helper()
	secret, err := parseSecret(secretText)
	if err != nil {
		t.Fatal(err)
	}
	body, err := json.Marshal(map[string]any{"type": "metasrv.datanode.remove", "data": scalingAdvice{decision, node, "a test"}})
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	req.Header.Set("webhook-id", "removal")
	req.Header.Set("webhook-timestamp", now)
	req.Header.Set("webhook-signature", signature(secret, "removal", now, body))
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusNoContent {
		t.Fatalf("the platform responds %s", resp.Status)
	}
}

// record stores a decision in metasrv. The first decision gets the id 1.
func record(ctx context.Context, t *testing.T, m *server.Server, decisions ...*metasrvpb.Decision) {
	t.Helper()
	proposal := state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, Payload: &storagepb.RecordDecisions{Decisions: decisions}}
	_, err := m.Node().Propose(ctx, proposal)
	for errors.Is(err, metasrv.ErrNotReady) { // the cluster version rises soon after the start
		time.Sleep(20 * time.Millisecond)
		_, err = m.Node().Propose(ctx, proposal)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A member of metasrv sends its decisions to the platform, which executes them and reports that.
func TestPlatformFollowsAdvice(t *testing.T) {
	t.Parallel()
	nodes := &fakeDatanodes{}
	r := receiverOf(t, nodes)
	platform := httptest.NewServer(r)
	defer platform.Close()

	m, c := startMetasrv(t, platform.URL, certstest.New(t))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r.scheduler = c.Scheduler()

	record(ctx, t, m, decide(metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, 0), removal(2),
		decide(metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE, 9))
	sendRemoval(ctx, t, platform.URL, 2, 2)
	for id, want := range map[uint64]metasrvpb.DecisionState{
		1: metasrvpb.DecisionState_DECISION_STATE_DONE, 2: metasrvpb.DecisionState_DECISION_STATE_DONE, 3: metasrvpb.DecisionState_DECISION_STATE_REJECTED,
	} {
		for {
			resp, err := c.Scheduler().GetDecision(ctx, &metasrvpb.GetDecisionRequest{DecisionId: id})
			if err != nil {
				t.Fatal(err)
			}
			if d := resp.GetDecision(); d.GetState() == want {
				if id == 3 && !strings.Contains(d.GetNote(), "no datanode 9") {
					t.Errorf("decision 3 has no reason: %v", d)
				}
				break
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	r.wait()
	// Reports can be repeated, so they need no session of the client.
	if s, err := c.Maintenance().Sessions(ctx, &metasrvpb.SessionsRequest{}); err != nil || s.GetOpen() != 0 {
		t.Errorf("the platform has opened %d sessions, %v", s.GetOpen(), err)
	}
	slices.Sort(nodes.started)
	slices.Sort(nodes.removed)
	if !slices.Equal(nodes.started, []uint64{1001, 1003}) || !slices.Equal(nodes.removed, []uint64{2, 9}) {
		t.Errorf("datanodes %v were started and %v removed, want 1001 and 1003, 2 and 9", nodes.started, nodes.removed)
	}
}

// Requests without a valid signature do nothing. Another program has computed the signature.
func TestVerify(t *testing.T) {
	secret, err := parseSecret(secretText)
	if err != nil {
		t.Fatal(err)
	}
	sent := time.Unix(1772452800, 0)
	for _, test := range []struct {
		name, signature, body string
		late                  time.Duration
		refusal               string
	}{
		{"valid", "v1,KbwJqWJmddRR3HtQSMLfHrBM+r5HghjAQbtq9hY6KCM=", `{"specversion":"1.0"}`, time.Minute, ""},
		{"valid beside another", "v1,AAAA v1,KbwJqWJmddRR3HtQSMLfHrBM+r5HghjAQbtq9hY6KCM=", `{"specversion":"1.0"}`, 0, ""},
		{"other body", "v1,KbwJqWJmddRR3HtQSMLfHrBM+r5HghjAQbtq9hY6KCM=", `{"specversion":"1.1"}`, 0, "the signature is wrong"},
		{"old", "v1,KbwJqWJmddRR3HtQSMLfHrBM+r5HghjAQbtq9hY6KCM=", `{"specversion":"1.0"}`, 6 * time.Minute, "more than 5 minutes off"},
		{"none", "", `{"specversion":"1.0"}`, 0, "the signature is wrong"},
	} {
		h := http.Header{}
		h.Set("webhook-id", "77-12")
		h.Set("webhook-timestamp", "1772452800")
		h.Set("webhook-signature", test.signature)
		if err := verifySignature(secret, h, []byte(test.body), sent.Add(test.late)); (err == nil) != (test.refusal == "") ||
			err != nil && !strings.Contains(err.Error(), test.refusal) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}
