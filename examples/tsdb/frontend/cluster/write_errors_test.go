package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// TestWhetherAFailedWriteMayBeStored checks which errors mean that a datanode may have stored the
// rows.
func TestWhetherAFailedWriteMayBeStored(t *testing.T) {
	for reason, want := range map[string]bool{"OVERLOADED": false, "NO_LEASE": false, "FOLLOWER_FAILED": true} {
		refusal, err := status.New(codes.Unavailable, "no").WithDetails(&errdetails.ErrorInfo{Reason: reason})
		if err != nil {
			t.Fatal(err)
		}
		var attempts writeErrors
		_ = attempts.add(t.Context(), client.Endpoint{}, refusal.Err(), false)
		if text := attempts.finalError(nil).Error(); strings.Contains(text, "may have stored") != want {
			t.Errorf("behind %s: %s; may be stored: %t", reason, text, want)
		}
	}
}

// TestWriteWithoutConnectionIsNotStored checks the error of a write to a node that accepts no
// connection in time. The node can't have stored the rows.
func TestWriteWithoutConnectionIsNotStored(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // nobody responds there
	if err != nil {
		t.Fatal(err)
	}
	pool := newDatanodePool(nil, conns.Config{Cluster: func() uint64 { return 0 }})
	defer func() {
		if err := errors.Join(pool.Close(), silent.Close()); err != nil {
			t.Error(err)
		}
	}()
	node, err := pool.datanode(client.Endpoint{Addr: silent.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = node.Write(ctx, &tsdbpb.WriteRequest{})
	var attempts writeErrors
	_ = attempts.add(ctx, client.Endpoint{}, err, false)
	if text := attempts.finalError(nil).Error(); strings.Contains(text, "may have stored") {
		t.Errorf("behind %v: %s", err, text)
	}
}
