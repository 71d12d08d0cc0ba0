package datanode_test

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
)

// scriptedLeader confirms reads with its response, and refuses them without one.
type scriptedLeader struct {
	tsdbpb.UnimplementedDatanodeServer
	response atomic.Pointer[tsdbpb.ConfirmResponse]
}

func (l *scriptedLeader) Confirm(context.Context, *tsdbpb.ConfirmRequest) (*tsdbpb.ConfirmResponse, error) {
	if r := l.response.Load(); r != nil {
		return r, nil
	}
	return nil, status.Error(codes.FailedPrecondition, "not in sync")
}

// TestFollowerComparesItsLog queries a follower that has two writes of epoch 3.
func TestFollowerComparesItsLog(t *testing.T) { simulated(t, testFollowerComparesItsLog) }

func testFollowerComparesItsLog(t *testing.T) {
	nodes := startAll(t, startMetasrv(t), 2)
	g := newGate(t)
	g.leadTo(nodes[0].addr)
	nodes[0].addr = g.addr()
	createAll(t, schema(), nodes...)
	nodes[0].mustWrite(t, "1", row(1, 1))
	nodes[0].mustWrite(t, "2", row(2, 2))
	script, server := &scriptedLeader{}, grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(server, script)
	g.leadTo(serve(t, server))

	at := func(epoch, seq uint64) *tsdbpb.ConfirmResponse {
		return &tsdbpb.ConfirmResponse{CommittedEpoch: &epoch, CommittedSeq: seq}
	}
	for name, c := range map[string]struct {
		response *tsdbpb.ConfirmResponse
		want     string
	}{
		"same log":                  {at(3, 2), "up to date"},
		"write in progress":         {at(3, 1), "up to date"},
		"nothing committed":         {at(0, 0), "up to date"},
		"shorter log":               {at(3, 3), "SET_BACK"},
		"other last write":          {at(2, 2), "SET_BACK"},
		"other earlier write":       {at(2, 1), "SET_BACK"},
		"left the in-sync set":      {nil, "NOT_CONFIRMED"},
		"leader of e0c9e57":         {&tsdbpb.ConfirmResponse{}, "unverified"},
		"leader of 254450c":         {&tsdbpb.ConfirmResponse{CommittedSeq: 2}, "unverified"},
		"leader of 254450c is past": {&tsdbpb.ConfirmResponse{CommittedSeq: 3}, "SET_BACK"},
	} {
		script.response.Store(c.response)
		stream, err := nodes[1].Query(t.Context(), &tsdbpb.QueryRequest{Route: route(1)})
		if err != nil {
			t.Fatal(err)
		}
		got := "unverified"
		if _, err := stream.Recv(); err != nil {
			got = reasonOf(err)
		} else if header, _ := stream.Header(); len(header.Get(routing.UpToDateHeader)) > 0 {
			got = "up to date"
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
