package access

import (
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestReasonIsLoggedWithoutAuditTrail(t *testing.T) {
	var log strings.Builder
	a := NewReasonLogger(slog.New(slog.NewTextHandler(&log, nil)))
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpcspec.ReasonKey, "new disk"))
	undrain, req := metasrvpb.Cluster_UndrainNode_FullMethodName, &metasrvpb.UndrainNodeRequest{NodeId: 7}
	a.Record(ctx, undrain, auth.Caller{}, req, nil)
	a.Record(ctx, undrain, auth.Caller{}, req, metasrv.ErrNotLeader)
	a.Record(t.Context(), undrain, auth.Caller{}, req, nil)
	a.Record(ctx, metasrvpb.Cluster_GetNode_FullMethodName, auth.Caller{}, &metasrvpb.GetNodeRequest{}, nil)
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), `node 7" reason="new disk"`) {
		t.Errorf("logs %s", &log)
	}
}
