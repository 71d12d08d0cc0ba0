// Package dial opens TCP connections to hosts whose IP addresses change.
//
// After a pod has restarted, a DNS cache returns its old address for a while, and that address
// drops all packets. A plain dial would wait there until its timeout, even after DNS is right.
package dial

import (
	"context"
	"net"
	"time"
)

// hedgeInterval is the time between the extra attempts of a dial, and the timeout of each.
const hedgeInterval = 500 * time.Millisecond

// TCP connects to addr. While a host name doesn't respond, TCP makes extra attempts, each of which
// resolves the name again. Only the first attempt can fail the dial, so slow networks work too.
func TCP(ctx context.Context, addr string) (net.Conn, error) {
	connect := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", addr) }
	if host, _, err := net.SplitHostPort(addr); err != nil || net.ParseIP(host) != nil {
		return connect(ctx)
	}
	return hedge(ctx, connect)
}

type connectFunc func(context.Context) (net.Conn, error)

// hedge calls connect, and calls it again each hedgeInterval while the first call runs.
func hedge(ctx context.Context, connect connectFunc) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	extra := make(chan net.Conn, 1)
	go func() {
		conn := retry(ctx, connect)
		if conn != nil {
			cancel()
		}
		extra <- conn
	}()
	first, err := connect(ctx)
	cancel()
	conn := <-extra
	if conn == nil {
		return first, err
	}
	if err == nil {
		_ = first.Close()
	}
	return conn, nil
}

// retry calls connect after each hedgeInterval until it succeeds. It returns nil once ctx is done.
func retry(ctx context.Context, connect connectFunc) net.Conn {
	ticker := time.NewTicker(hedgeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		attempt, cancel := context.WithTimeout(ctx, hedgeInterval)
		conn, err := connect(attempt)
		cancel()
		if err == nil {
			return conn
		}
	}
}
