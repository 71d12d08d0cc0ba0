package datanode

import (
	"context"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// TestReplicateEndsWithItsCaller checks calls to a follower whose disk hangs. When the region
// leaders give up, no calls may remain on the follower.
func TestReplicateEndsWithItsCaller(t *testing.T) {
	t.Parallel()
	s := newTestService(t)
	s.manager.Start()
	r, err := s.store.Create(t.Context(), &tsdbpb.CreateRegionRequest{
		Route:       &tsdbpb.Route{RegionId: uint64(testRegion), ReplicaId: 10, LeaderEpoch: 3},
		ConfVersion: 1, Role: followerRole, TableName: testTable.GetTableName(), Schema: testTable.GetSchema(),
	})
	if err != nil {
		t.Fatal(err)
	}
	hangs, recovers, recovered := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		recovered <- r.UpdateState(t.Context(), func(*store.State) error {
			close(hangs)
			<-recovers
			return nil
		})
	}()
	<-hangs
	resume := sync.OnceFunc(func() { close(recovers) })
	defer resume()
	ctx, giveUp := context.WithCancel(t.Context())
	const calls = 3 // one call waits for the disk, and the others wait for that call
	ended := make(chan error, calls)
	for range calls {
		go func() {
			_, err := s.Replicate(ctx, &tsdbpb.ReplicateRequest{
				Route: &tsdbpb.Route{RegionId: uint64(testRegion), ReplicaId: 10, LeaderEpoch: 4}, Previous: &tsdbpb.Position{},
			})
			ended <- err
		}()
	}
	giveUp()
	inTime(t, "a call whose caller has gone", func() {
		for range calls {
			if err := <-ended; status.Code(err) != codes.Canceled {
				t.Errorf("replicate: %v, want canceled", err)
			}
		}
	})
	resume()
	if err := <-recovered; err != nil {
		t.Error(err)
	}
}
