package server

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A caller that waits for a lock or an election must not get it after its token was revoked.
func TestRevokedCallerWaitsInVain(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	admin := with(t, testBootstrap)
	open := func() uint64 {
		r, err := m.locks().OpenHolder(admin, &metasrvpb.OpenHolderRequest{TtlMs: 3_600_000})
		if err != nil {
			t.Fatal(err)
		}
		return r.GetHolder()
	}
	lockFor := func(ctx context.Context, name string, holder uint64) error {
		_, err := m.locks().Lock(ctx, &metasrvpb.LockRequest{Name: []byte(name), Holder: holder})
		return err
	}
	campaign := func(ctx context.Context, name string, holder uint64) error {
		_, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: []byte(name), Holder: holder})
		return err
	}
	for name, c := range map[string]struct {
		kind       storagepb.ClaimKind
		hold, wait func(ctx context.Context, name string, holder uint64) error
		// left is the number of claims at the end. The claim of an open holder ends with the
		// holder.
		left int
	}{
		"lock":     {storagepb.ClaimKind_CLAIM_KIND_LOCK, lockFor, lockFor, 1},
		"election": {storagepb.ClaimKind_CLAIM_KIND_ELECTION, campaign, campaign, 1},
		"lock without a holder": {storagepb.ClaimKind_CLAIM_KIND_LOCK, lockFor, func(ctx context.Context, name string, _ uint64) error {
			_, err := m.locks().Lock(ctx, &metasrvpb.LockRequest{Name: []byte(name), ExpireSecs: 3600})
			return err
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m.createToken(t, name, auth.Datanode, 0)
			first, second := open(), open()
			if err := c.hold(admin, name, first); err != nil {
				t.Fatal(err)
			}
			inLine := func() int {
				claims, err := lock.Claims(m.node.View(), c.kind, []byte(name))
				if err != nil {
					t.Fatal(err)
				}
				return len(claims)
			}
			response := make(chan error, 1)
			waiting := with(t, name)
			go func() { response <- c.wait(waiting, name, second) }()
			eventually(t, "the second is in line", func() bool { return inLine() == 2 })
			if _, err := metasrvpb.NewAuthClient(m.conn).RevokeToken(admin, &metasrvpb.RevokeTokenRequest{Name: name}); err != nil {
				t.Fatal(err)
			}
			if _, err := m.locks().CloseHolder(admin, &metasrvpb.CloseHolderRequest{Holder: first}); err != nil {
				t.Fatal(err)
			}
			wantRefusal(t, <-response, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
			if left := inLine(); left != c.left {
				t.Errorf("%d claims are left, want %d", left, c.left)
			}
		})
	}
}
