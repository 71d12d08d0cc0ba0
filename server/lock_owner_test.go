package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/auth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// holderCalls opens a holder with a lock and an election as a caller. It returns a function that
// makes each call with that holder as another caller, and returns the calls that were allowed.
func (m *testMemberServer) holderCalls(t *testing.T, owner string) func(caller string) string {
	t.Helper()
	locks, elections := metasrvpb.NewLockClient(m.conn), metasrvpb.NewElectionClient(m.conn)
	opened, err := locks.OpenHolder(with(t, owner), &metasrvpb.OpenHolderRequest{TtlMs: 600_000})
	if err != nil {
		t.Fatal(err)
	}
	id, name := opened.Holder, fmt.Append(nil, opened.Holder)
	won, err := elections.Campaign(with(t, owner), &metasrvpb.CampaignRequest{Name: name, Holder: id})
	if err != nil {
		t.Fatal(err)
	}
	expiring, err := locks.Lock(with(t, owner), &metasrvpb.LockRequest{Name: fmt.Append(nil, "expiring", id), ExpireSecs: 600})
	if err != nil {
		t.Fatal(err)
	}
	return func(caller string) string {
		var allowed []string
		note := func(response proto.Message, err error) {
			if err == nil {
				allowed = append(allowed, strings.TrimSuffix(string(proto.MessageName(response).Name()), "Response"))
				return
			}
			wantRefusal(t, err, refusal{Code: codes.PermissionDenied, Reason: "PERMISSION_DENIED"})
		}
		ctx := with(t, caller)
		note(locks.KeepHolder(ctx, &metasrvpb.KeepHolderRequest{Holder: id}))
		note(locks.Lock(ctx, &metasrvpb.LockRequest{Name: name, Holder: id}))
		note(locks.Unlock(ctx, &metasrvpb.UnlockRequest{Name: name, Holder: id}))
		note(locks.Unlock(ctx, &metasrvpb.UnlockRequest{Key: expiring.Key}))
		note(elections.Campaign(ctx, &metasrvpb.CampaignRequest{Name: name, Holder: id}))
		note(elections.Proclaim(ctx, &metasrvpb.ProclaimRequest{Name: name, Holder: id, FencingToken: won.Elected.FencingToken}))
		note(elections.Resign(ctx, &metasrvpb.ResignRequest{Name: name, Holder: id}))
		note(locks.CloseHolder(ctx, &metasrvpb.CloseHolderRequest{Holder: id}))
		return strings.Join(allowed, " ")
	}
}

const allHolderCalls = "KeepHolder Lock Unlock Unlock Campaign Proclaim Resign CloseHolder"

func TestHolderBelongsToItsOwner(t *testing.T) {
	_, checked := withAuth(t)
	m := startLeader(t, checked)
	tokens := metasrvpb.NewAuthClient(m.conn)
	for name, role := range map[string]metasrvpb.Role{"fe1": auth.Frontend, "fe2": auth.Frontend, "ann": auth.Operator} {
		m.createToken(t, name, role, 0)
	}
	m.createToken(t, "dn1", auth.Datanode, 1)
	m.createToken(t, "dn2", auth.Datanode, 2)
	if _, err := tokens.CreateToken(with(t, testBootstrap), &metasrvpb.CreateTokenRequest{Hash: auth.Hash("fe1b"), Name: "fe1b", Role: auth.Frontend, Replaces: "fe1"}); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ owner, revoke, caller, want string }{
		{"fe1", "", "fe1", allHolderCalls},
		{"fe1", "", "dn1", ""},
		{"dn1", "", "dn2", ""},
		{"ann", "", "fe1", "Lock Campaign"},
		{"fe1", "", "ann", allHolderCalls},
		{"fe1", "", "fe2", "KeepHolder"},
		{"fe1", "", "fe1b", allHolderCalls},
		{"fe1", "fe1", "fe2", "KeepHolder"}, // fe1b has the identity
		{"fe1b", "fe1b", "fe2", allHolderCalls},
		{"dn1", "dn1", "dn2", ""},
	} {
		callAs := m.holderCalls(t, test.owner)
		if test.revoke != "" {
			if _, err := tokens.RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: test.revoke}); err != nil {
				t.Fatal(err)
			}
		}
		if got := callAs(test.caller); got != test.want {
			t.Errorf("%+v: allowed %q", test, got)
		}
	}
	for who, outcome := range map[string]string{"ann": "OK", "fe2": "OK", "dn1": "PERMISSION_DENIED"} {
		eventually(t, "the call of "+who+" is audited", func() bool {
			return slices.ContainsFunc(m.storedCalls(t, "CloseHolder"), func(c *metasrvpb.AuditedCall) bool {
				return c.Who == who && c.Outcome == outcome && contains(c.Object+c.Error, "fe1 (frontend)")
			})
		})
	}
}

// Beside members of an earlier release, holders get no owner, and any node may use them.
func TestHolderHasNoOwnerBeforeTheUpgrade(t *testing.T) {
	_, checked := withAuth(t)
	cfg, m := testConfig(t), &testMemberServer{}
	checked(&cfg)
	var err error
	if m.Server, err = start(cfg, func(s *Server) (Node, error) {
		m.node = newTestNode(s)
		m.node.Node = memory.NewAt(3, Appliers()...)
		return m.node, nil
	}); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if m.conn, err = grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		t.Fatal(err)
	}
	defer m.conn.Close()
	m.lead(t)
	m.createToken(t, "fe1", auth.Frontend, 0)
	m.createToken(t, "dn1", auth.Datanode, 1)
	if got := m.holderCalls(t, "fe1")("dn1"); got != allHolderCalls {
		t.Errorf("allowed %q", got)
	}
}

// A caller that closes the next id proposes nothing, so it can't hit a holder that is being opened.
func TestFutureHolderIsNotClosed(t *testing.T) {
	_, checked := withAuth(t)
	m := startLeader(t, checked)
	m.createToken(t, "dn1", auth.Datanode, 1)
	m.node.onPropose.Store(new(func(kind storagepb.CommandKind) {
		if kind == storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER {
			t.Error("the command was proposed")
		}
	}))
	if _, err := metasrvpb.NewLockClient(m.conn).CloseHolder(with(t, "dn1"), &metasrvpb.CloseHolderRequest{Holder: 1}); err != nil {
		t.Error(err)
	}
}
