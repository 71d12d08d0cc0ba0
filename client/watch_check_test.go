package client

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// startWatchedMember starts a member whose watches send one message, and then stay open.
func startWatchedMember(t *testing.T) *fakeMember {
	m := startMember(t)
	m.onStream(func(_ string, stream grpc.ServerStream) error {
		if err := stream.SendMsg(&metasrvpb.WatchResponse{Revision: 1}); err != nil {
			return err
		}
		<-stream.Context().Done()
		return nil
	})
	return m
}

// watchAndCheck watches the store for some time, and calls CheckWatches all along.
func watchAndCheck(t *testing.T, c *Client, d time.Duration, onceOpen func()) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	onceOpen = sync.OnceFunc(onceOpen)
	var watching sync.WaitGroup
	watching.Go(func() {
		err := c.WatchStore(ctx, &metasrvpb.WatchRequest{}, func(Update[*metasrvpb.WatchEvent]) error {
			onceOpen()
			return nil
		})
		if ctx.Err() == nil {
			t.Errorf("the watch has ended: %v", err)
		}
	})
	for sleepContext(ctx, 200*time.Millisecond) {
		c.CheckWatches()
	}
	watching.Wait()
}

func (m *fakeMember) countWatches() int { return m.count(metasrvpb.Store_Watch_FullMethodName) }

func TestCheckedWatchLeavesASilentMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startWatchedMember(t), startWatchedMember(t)
		watched, other := a, b
		watchAndCheck(t, dial(t, nil, a.addr, b.addr), 2*time.Second, func() {
			if b.countWatches() > 0 {
				watched, other = b, a
			}
			watched.hangs()
		})
		if watched.countWatches() != 1 || other.countWatches() != 1 {
			t.Errorf("the silent member got %d watches, and the other one %d", watched.countWatches(), other.countWatches())
		}
	})
}

func TestCheckedWatchStaysAtASlowMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startWatchedMember(t)
		m.onUnary(func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			select {
			case <-ctx.Done():
			case <-time.After(3 * time.Second):
			}
			return &metasrvpb.ListMembersResponse{}, ctx.Err()
		})
		watchAndCheck(t, dial(t, nil, m.addr), time.Minute, func() {})
		if got := m.countWatches(); got != 3 {
			t.Errorf("the member got %d watches, but only the checks of 1 s and 2 s should time out", got)
		}
	})
}
