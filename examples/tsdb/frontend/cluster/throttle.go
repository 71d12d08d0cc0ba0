package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

// ErrPartlyStored accompanies the client.ThrottledError of a write that could not be completed.
var ErrPartlyStored = errors.New("some of the rows may be stored")

// throttleGate lets statements that have begun wait for the limit of a table, and refuses new
// statements meanwhile. Otherwise the limit would be spent on parts of statements that fail.
type throttleGate struct {
	mu      sync.Mutex
	waiting map[metasrv.TableName][]*throttledRequest
}

type throttledRequest struct {
	refusal client.ThrottledError
	since   time.Time
}

// check returns a client.ThrottledError while a request waits for the limit of table.
func (g *throttleGate) check(table metasrv.TableName) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	const resolution = 10 * time.Millisecond
	waiting := g.waiting[table]
	if len(waiting) == 0 {
		return nil
	}
	last := waiting[len(waiting)-1]
	refusal := last.refusal
	refusal.RetryAfter = max(0, refusal.RetryAfter-time.Since(last.since)).Truncate(resolution) + resolution
	return fmt.Errorf("%s: %w", table, &refusal)
}

// wait closes the gate of table during refusal.Wait, and returns its result.
func (g *throttleGate) wait(ctx context.Context, table metasrv.TableName, refusal *client.ThrottledError) bool {
	request := &throttledRequest{*refusal, time.Now()}
	g.mu.Lock()
	if g.waiting == nil {
		g.waiting = map[metasrv.TableName][]*throttledRequest{}
	}
	g.waiting[table] = append(g.waiting[table], request)
	g.mu.Unlock()

	mayRetry := refusal.Wait(ctx)

	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting[table] = slices.DeleteFunc(g.waiting[table], func(r *throttledRequest) bool { return r == request })
	if len(g.waiting[table]) == 0 {
		delete(g.waiting, table)
	}
	return mayRetry
}

// withinLimit calls send until the table's limit admits it. Only the first request to a region
// may be refused at once, because any earlier request may have stored rows.
func (w *tableWrite) withinLimit(ctx context.Context, send func() error) error {
	defer func() { w.mayBeRefused = false }()
	for {
		err := send()
		switch throttled, ok := client.AsThrottled(err); {
		case !ok:
			return err
		case w.mayBeRefused:
			return fmt.Errorf("%s: %w", w.in.Table.Name, throttled)
		case !w.c.writeGate.wait(ctx, w.in.Table.Name, throttled):
			return fmt.Errorf("%s: %w; %w", w.in.Table.Name, throttled, ErrPartlyStored)
		}
	}
}

// StoredNothing reports whether err is a refusal of Cluster.Write that has left no rows behind.
func StoredNothing(err error) bool {
	_, overloaded := errors.AsType[*OverloadedError](err)
	return overloaded || errors.Is(err, client.ErrThrottled) && !errors.Is(err, ErrPartlyStored)
}
