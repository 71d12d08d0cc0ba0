package e2e

import (
	"encoding/hex"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/tracing/tracingtest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// One trace must have a write from the command of an operator to the disk, although the command
// asks a follower first.
func TestTraceOfAWrite(t *testing.T) {
	received := tracingtest.Start(t, "grpc")
	// With a long timeout, the same member leads until the end, also on a busy machine.
	c := newCluster(t, stableLeaderFlag, "--log-level", "debug")
	leader, follower := c.leader(), c.follower()

	const put, session = "metasrv.v1.Store/Put", "metasrv.v1.Cluster/OpenSession"
	command := []string{"metactl: metactl kv put", "metactl: call " + put}
	ways := [][]string{
		append(command[:2:2], "metactl: "+session, "metasrv "+follower.ID+": "+session), // refused
		append(command[:2:2], "metactl: "+session, "metasrv "+leader.ID+": "+session),
	}
	for _, stage := range []string{"raft.wait", "raft.log_write", "raft.replicate", "raft.execute"} {
		ways = append(ways, append(command[:2:2],
			"metactl: "+put, "metasrv "+leader.ID+": "+put, "metasrv "+leader.ID+": raft.propose", "metasrv "+leader.ID+": "+stage))
	}
	received.AwaitTrace(func() {
		out, err := exec.Command(metactl, "--endpoints", follower.GRPC, "kv", "put", "secret-key", "secret-value").CombinedOutput()
		if err != nil {
			t.Logf("put: %v: %s", err, out) // on a busy machine it may time out
		}
	}, tracingtest.IsRoot, ways...)

	// A follower forwards the requests of GreptimeDB clients.
	const trace, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+trace+"-"+parent+"-01")
	request := &metasrvpb.PutRequest{Key: []byte("secret-key"), Value: []byte("secret-value")}
	const early = "greptime.v1.meta.Store/Put"
	received.AwaitTrace(func() {
		if err := follower.conn.Invoke(ctx, "/"+early, request, &metasrvpb.PutResponse{}); err != nil {
			t.Log(err)
		}
	}, func(s *tracingtest.Span) bool {
		return hex.EncodeToString(s.TraceId) == trace && hex.EncodeToString(s.ParentSpanId) == parent
	}, []string{
		"metasrv " + follower.ID + ": " + early, "metasrv " + follower.ID + ": " + early, // it serves the request, and forwards it
		"metasrv " + leader.ID + ": " + early, "metasrv " + leader.ID + ": raft.propose", "metasrv " + leader.ID + ": raft.log_write",
	})

	// The message of an error has the name that the client has sent, and its span must not have it.
	const drop = "metasrv.v1.Catalog/DropCatalog"
	received.AwaitTrace(func() {
		_, err := metasrvpb.NewCatalogClient(leader.conn).DropCatalog(ctx, &metasrvpb.DropCatalogRequest{CatalogName: "secret_name"})
		if client.Reason(err) != metasrv.ErrCatalogNotFound.Reason || !strings.Contains(err.Error(), "secret_name") {
			t.Errorf("a catalog that doesn't exist was dropped: %v", err)
		}
	}, func(s *tracingtest.Span) bool { return s.Name == drop }, []string{"metasrv " + leader.ID + ": " + drop})
	if log := leader.log(t); !strings.Contains(log, "trace_id="+trace) {
		t.Errorf("the log doesn't name the trace of the refused request")
	}

	text := received.Text()
	if !strings.Contains(text, "CATALOG_NOT_FOUND") {
		t.Error("no span has the reason of the refusal")
	}
	if strings.Contains(text, "secret") {
		t.Errorf("the spans have a key or a value: %s", text)
	}
}
