package dial

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestHedge(t *testing.T) {
	const timeout = 10 * time.Second
	for name, test := range map[string]struct {
		staleFor, latency, want time.Duration
		refusal, wantErr        error
	}{
		"the name is right":      {},
		"the name becomes right": {staleFor: 3200 * time.Millisecond, want: 3500 * time.Millisecond},
		"the name stays stale":   {staleFor: time.Hour, want: timeout, wantErr: context.DeadlineExceeded},
		"the network is slow":    {latency: 4 * time.Second, want: 4 * time.Second},
		"nothing listens":        {refusal: syscall.ECONNREFUSED, wantErr: syscall.ECONNREFUSED},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				conn, err := hedge(ctx, func(ctx context.Context) (net.Conn, error) {
					var response <-chan time.Time
					if time.Since(began) >= test.staleFor {
						response = time.After(test.latency)
					}
					select {
					case <-ctx.Done():
						return nil, ctx.Err()
					case <-response:
					}
					if test.refusal != nil {
						return nil, test.refusal
					}
					return &net.TCPConn{}, nil
				})
				if took := time.Since(began); took != test.want || !errors.Is(err, test.wantErr) || (conn == nil) != (err != nil) {
					t.Errorf("got %v, %v after %s; want the error %v after %s", conn, err, took, test.wantErr, test.want)
				}
			})
		})
	}
}
