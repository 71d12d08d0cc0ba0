package datanode

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// TestOverloadIsRefusedAtOnce checks a region that gets more writes than it can store. Some writes
// are refused at once, with a retry delay. The other writes are stored in several groups, and no
// write waits for all groups.
func TestOverloadIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	g.sizer.observe(1<<20, time.Second) // a slow disk: 1 MiB per second
	b := batch.New(testTable.GetSchema().GetColumns())
	if err := b.Append([]any{strings.Repeat("x", 100_000)}); err != nil {
		t.Fatal(err)
	}
	rows := b.Take()
	g.running = true // no goroutine handles the queue
	accepted := 0
	var refused error
	for i := range 100 {
		err := g.enqueue(&pendingWrite{callerDone: t.Context().Done(), write: store.Write{ID: fmt.Append(nil, i), Rows: rows}, size: 100_000})
		if err == nil {
			accepted++
		} else {
			refused = err
		}
	}
	if accepted < 20 || accepted > 25 {
		t.Errorf("%d writes of 100 KB wait, want those of two seconds", accepted)
	}
	s := status.Convert(refused)
	var delay time.Duration
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			delay = info.GetRetryDelay().AsDuration()
		}
	}
	if s.Code() != codes.ResourceExhausted || delay <= 0 {
		t.Errorf("the others are refused with %v, to be repeated after %s", refused, delay)
	}
	groups := 0
	for left := accepted; left > 0; groups++ {
		group := g.dequeueWriteGroup()
		if len(group) == 0 || len(group) > 6 {
			t.Fatalf("a group has %d writes of 100 KB, want those of half a second", len(group))
		}
		left -= len(group)
	}
	if g.queuedBytes != 0 {
		t.Errorf("%d bytes wait behind the last group", g.queuedBytes)
	}
}

// TestAbandonedWritesTakeNoPlace checks that writes whose callers have given up don't fill the
// queue, even while a slow group is being stored.
func TestAbandonedWritesTakeNoPlace(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	g.running = true // no goroutine handles the queue
	left, giveUp := context.WithCancel(t.Context())
	write := func(ctx context.Context) error {
		return g.enqueue(&pendingWrite{callerDone: ctx.Done(), size: 1 << 20, done: make(chan writeResult, 1)})
	}
	for write(left) == nil {
	}
	if err := write(t.Context()); status.Code(err) != codes.ResourceExhausted {
		t.Fatalf("a write to a full queue: %v, want RESOURCE_EXHAUSTED", err)
	}
	giveUp()
	if err := write(t.Context()); err != nil {
		t.Errorf("write after all others have given up: %v", err)
	}
	if len(g.queue) != 1 || g.queuedBytes != 1<<20 {
		t.Errorf("%d writes wait, of %d bytes", len(g.queue), g.queuedBytes)
	}
}
