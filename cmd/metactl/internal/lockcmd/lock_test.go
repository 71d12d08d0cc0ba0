package lockcmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// shortPages has five locks. Each response has one of them.
type shortPages struct {
	metasrvpb.UnimplementedLockServer
}

func (shortPages) ListLocks(_ context.Context, r *metasrvpb.ListLocksRequest) (*metasrvpb.ListLocksResponse, error) {
	claim := &metasrvpb.HolderClaim{Holder: 7, HolderName: "worker", FencingToken: 100, TtlMs: 10_000, AgeMs: 61_000}
	resp := &metasrvpb.ListLocksResponse{Names: []*metasrvpb.NamedClaims{{Name: []byte("job"), Claims: []*metasrvpb.HolderClaim{claim}}}}
	if len(r.PageToken) < 4 {
		resp.More, resp.NextPageToken = true, r.PageToken+"+"
	}
	return resp, nil
}

func TestLimitSpansPages(t *testing.T) {
	register := func(s *grpc.Server) { metasrvpb.RegisterLockServer(s, shortPages{}) }
	for limit, want := range map[string]int{"0": 5, "3": 3} {
		out := ctltest.Command(New).RunAgainst(t, register, "lock", "list", "--limit", limit)
		if strings.Count(out, "7       worker  100    1m01s  10s\n") != want {
			t.Errorf("with --limit %s, want %d locks:\n%s", limit, want, out)
		}
		out = ctltest.Command(New).RunAgainst(t, register, "lock", "list", "--limit", limit, "-o", "json")
		if strings.Contains(out, `"more": true`) != (want < 5) {
			t.Errorf("with --limit %s, the field more is not that of the last page:\n%s", limit, out)
		}
	}
}
