package client

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A restored cluster gives the locks to other holders at once. So the client must report an earlier
// holder as lost as soon as it notices the restore.
func TestHolderOfAnEarlierIncarnationIsLost(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var restored atomic.Bool
		m := startMemberAt(t, "127.0.0.1:0", func(f *fakeMember) {
			metasrvpb.RegisterLockServer(f.server, metasrvpb.UnimplementedLockServer{})
			f.unary = func(_ context.Context, _ string, request proto.Message) (proto.Message, error) {
				h := &metasrvpb.ResponseHeader{ClusterId: 11}
				if restored.Load() {
					h.ClusterIncarnation, h.ClusterGeneration = 77, 1
				}
				switch request.(type) {
				case *metasrvpb.OpenSessionRequest:
					return &metasrvpb.OpenSessionResponse{Header: h, Session: 1}, nil
				case *metasrvpb.OpenHolderRequest:
					return &metasrvpb.OpenHolderResponse{Header: h, Holder: 7}, nil
				case *metasrvpb.RangeRequest:
					return &metasrvpb.RangeResponse{Header: h}, nil
				}
				return &metasrvpb.CloseHolderResponse{Header: h}, nil
			}
		})
		c := dial(t, nil, m.addr)
		holder, err := c.OpenHolder(t.Context(), HolderConfig{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = holder.Close(t.Context()) }()
		if err := holder.Valid(); err != nil {
			t.Fatal(err)
		}
		restored.Store(true)
		if err := rangeAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		wantIs(t, holder.Valid(), metasrv.ErrHolderNotFound)
		select {
		case <-holder.Lost():
		default:
			t.Error("nobody is told that the holder is lost")
		}
	})
}
