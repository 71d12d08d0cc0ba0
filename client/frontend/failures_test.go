package frontend

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
)

func TestHowLongARegionHasFailed(t *testing.T) {
	type request struct {
		pause, takes time.Duration
		isRead       bool
		err          error
	}
	timeout := request{time.Second, 9 * time.Second, false, context.DeadlineExceeded}
	for name, test := range map[string]struct {
		requests []request
		want     time.Duration
	}{
		"writes fail in a row":       {[]request{timeout, timeout}, 19 * time.Second},
		"a read succeeds in between": {[]request{timeout, {isRead: true}, timeout}, 19 * time.Second},
		"a write is throttled":       {[]request{timeout, {err: &client.ThrottledError{}}, timeout}, 19 * time.Second},
		"a write succeeds":           {[]request{timeout, {}}, 0},
		"a write is refused":         {[]request{timeout, {err: metasrv.ErrInvalidArgument}}, 0},
		"too few are in sync":        {[]request{timeout, {err: datanode.ToGRPC(metasrv.ErrTooFewInSync)}}, 0},
		"failures far apart":         {[]request{timeout, {25 * time.Second, time.Second, false, io.EOF}}, time.Second},
		"the caller cancels":         {[]request{{takes: time.Millisecond, err: context.Canceled}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &Frontend{requests: newRequestLog()}
			for _, step := range test.requests {
				time.Sleep(step.pause)
				r := f.NewRequest()
				r.state.isRead = step.isRead
				_ = r.Attempt(1, client.Endpoint{}, func() error {
					time.Sleep(step.takes)
					return step.err
				})
				r.End()
			}
			var got time.Duration
			for _, failed := range f.requests.current() {
				got = time.Since(failed.since)
			}
			if got != test.want {
				t.Errorf("%s: %s, want %s", name, got, test.want)
			}
		})
	}
}

func TestWaitingForALimitIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &Frontend{requests: newRequestLog()}
		r := f.NewRequest()
		_ = r.Attempt(1, client.Endpoint{}, func() error { return &client.ThrottledError{} })
		time.Sleep(reportDelay)
		_ = r.Attempt(1, client.Endpoint{}, func() error {
			if got := failingRegions(f.requests.current()); len(got) > 0 {
				t.Errorf("the frontend reports %v", got)
			}
			return nil
		})
	})
}

func TestThrottledRetriesHideNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &Frontend{requests: newRequestLog()}
		r := f.NewRequest()
		for range 5 {
			_ = r.Attempt(1, client.Endpoint{}, func() error { return io.EOF })
			time.Sleep(reportDelay / 4)
			_ = r.Attempt(1, client.Endpoint{}, func() error { return &client.ThrottledError{} })
		}
		if got := failingRegions(f.requests.current()); len(got) != 1 || got[0].Error != io.EOF.Error() {
			t.Errorf("the frontend reports %v", got)
		}
	})
}
