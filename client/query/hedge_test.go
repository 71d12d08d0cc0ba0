package query_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
)

// replica is a script. It accepts after one delay, and sends its parts after another delay.
type replica struct {
	accept, compute time.Duration
	refusal, end    error
	parts           string
	// throttled is the time for which it refuses queries because of a limit.
	throttled time.Duration
}

type receiverFunc func() (string, error)

func (f receiverFunc) Recv() (string, error) { return f() }

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

func (r replica) open(ctx context.Context) (query.Receiver[string], error) {
	return receiverFunc(func() (part string, err error) {
		if err := pause(ctx, r.compute); err != nil || r.parts == "" {
			return "", cmp.Or(err, r.end, io.EOF)
		}
		part, r.parts, r.compute = r.parts[:1], r.parts[1:], 0
		return part, nil
	}), cmp.Or(pause(ctx, r.accept), r.refusal)
}

// readAny describes the outcome of a read in simulated time.
func readAny(ctx context.Context, h *query.Hedger, replicas ...replica) string {
	task := client.ReadTask{Region: &client.Region{}}
	for i := range replicas {
		task.Endpoints = append(task.Endpoints, client.Endpoint{NodeID: metasrv.NodeID(i)})
	}
	var asked atomic.Int32
	got, start := "", time.Now()
	err := query.ReadAny(ctx, h, task, func(ctx context.Context, e client.Endpoint) (query.Receiver[string], error) {
		asked.Add(1)
		if left := replicas[e.NodeID].throttled - time.Since(start); left > 0 {
			return nil, &client.ThrottledError{RetryAfter: left}
		}
		return replicas[e.NodeID].open(ctx)
	}, func(part string) error {
		got += part
		return nil
	})
	if _, ok := errors.AsType[*query.UnservedError](err); ok {
		got += " unserved"
	} else if err != nil {
		got += " failed"
	}
	return strings.TrimSpace(fmt.Sprintf("%s after %s, %d asked", got, time.Since(start), asked.Load()))
}

func TestReadAny(t *testing.T) {
	broken := fmt.Errorf("connection: %w", io.EOF)
	var (
		good    = replica{parts: "ab"}
		frozen  = replica{accept: time.Hour}
		late    = replica{accept: time.Second / 2, parts: "lm"}
		slow    = replica{compute: 5 * time.Second, parts: "st"}
		refuses = replica{refusal: io.EOF}
		damaged = replica{end: broken}
		limited = replica{throttled: 2 * time.Second, parts: "cd"}
	)
	for name, c := range map[string]struct {
		replicas []replica
		want     string
	}{
		"healthy":                  {[]replica{good, good}, "ab after 0s, 1 asked"},
		"empty result":             {[]replica{{}, good}, "after 0s, 1 asked"},
		"failures":                 {[]replica{refuses, damaged, good}, "ab after 0s, 3 asked"},
		"all fail":                 {[]replica{refuses, damaged}, "unserved after 0s, 2 asked"},
		"no replica":               {nil, "unserved after 0s, 0 asked"},
		"fails midway":             {[]replica{{parts: "x", end: broken}, good}, "x failed after 0s, 1 asked"},
		"frozen":                   {[]replica{frozen, frozen, good}, "ab after 200ms, 3 asked"},
		"late but first":           {[]replica{late, frozen}, "lm after 500ms, 2 asked"},
		"cancelled is asked again": {[]replica{late, damaged}, "lm after 600ms, 3 asked"},
		"slow result":              {[]replica{slow, good}, "ab after 1s, 2 asked"},
		"slow, then bad hedges":    {[]replica{slow, refuses, frozen, good}, "ab after 1.1s, 4 asked"},
		"failed hedge":             {[]replica{slow, damaged}, "st after 5s, 2 asked"},
		"throttled":                {[]replica{limited, good}, "unserved after 0s, 1 asked"},
		"frozen, then throttled":   {[]replica{frozen, limited, good}, "cd after 2s, 3 asked"},
		"slow, then throttled":     {[]replica{slow, limited, good}, "cd after 2s, 3 asked"},
		"at most two run":          {[]replica{slow, slow, good}, "st after 5s, 2 asked"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := query.NewHedger(query.HedgeConfig{MaxDuplicates: 1})
				for range 2 { // the first read must release its slot
					if got := readAny(t.Context(), h, c.replicas...); got != c.want {
						t.Errorf("got %q, want %q", got, c.want)
					}
				}
			})
		})
	}
}

// TestDuplicatesAreLimited lets one read hold the only slot until the read is cancelled.
func TestDuplicatesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := query.NewHedger(query.HedgeConfig{MaxDuplicates: 1})
		hung, good := replica{compute: time.Hour}, replica{parts: "ab"}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var reads sync.WaitGroup
		reads.Go(func() { readAny(ctx, h, hung, hung) })
		time.Sleep(2 * time.Second)
		for want, first := range map[string]replica{"ab after 8s, 2 asked": hung, "ab after 100ms, 2 asked": {accept: time.Hour}} {
			reads.Go(func() {
				if got := readAny(t.Context(), h, first, good); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
		reads.Wait()
	})
}
