package startup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	reasonStarting = "the node is starting"
	reasonOutage   = "metasrv is down, so the replicas are not checked"
	// outageTimeout is how long a probe waits for a metasrv leader. It outlasts an election.
	outageTimeout = 15 * time.Second
	// tentativeTimeout is how long a probe waits for a repair that may not choose this node.
	tentativeTimeout = 30 * time.Second
	// The pause after a check is pauseFactor times its duration, which limits metasrv's load.
	pauseFactor, maxPause = 10, 15 * time.Second
	// maxCheckTimeout limits the timeout of a check, which doubles while the leader is too slow.
	maxCheckTimeout = 80 * time.Second
	httpTimeout     = 10 * time.Second
)

// Probe is an HTTP handler. /livez always passes. /readyz fails until the node has caught up, and
// passes from then on. It also passes while metasrv is down. Its body has the reason. The zero
// value is ready to use.
type Probe struct {
	state    atomic.Pointer[readiness]
	stopping atomic.Bool
	server   *http.Server
	serving  sync.WaitGroup
}

type readiness struct {
	ready  bool
	reason string
}

// ListenProbe serves a new Probe at o.ProbeAddr until Close. Without an address it returns nil,
// which RequestID, AwaitCatchUp, MarkStopping and Close accept.
func (o Options) ListenProbe(ctx context.Context) (*Probe, error) {
	if o.ProbeAddr == "" {
		return nil, nil
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", o.ProbeAddr)
	if err != nil {
		return nil, fmt.Errorf("probe address: %w", err)
	}
	p := &Probe{}
	p.server = &http.Server{Handler: p, ReadTimeout: httpTimeout, WriteTimeout: httpTimeout}
	p.serving.Go(func() { _ = p.server.Serve(listener) }) // a failure shows as a failed probe
	return p, nil
}

// Close stops the server of ListenProbe.
func (p *Probe) Close() {
	if p != nil && p.server != nil {
		_ = p.server.Close() // it has nothing to lose
		p.serving.Wait()
	}
}

// MarkStopping makes /readyz fail from now on, so that load balancers move their clients.
func (p *Probe) MarkStopping() {
	if p != nil {
		p.stopping.Store(true)
	}
}

// Ready returns the result of /readyz.
func (p *Probe) Ready() (ready bool, reason string) {
	if p.stopping.Load() {
		return false, "the node is stopping"
	}
	if s := p.state.Load(); s != nil {
		return s.ready, s.reason
	}
	return false, reasonStarting
}

func (p *Probe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch ready, reason := p.Ready(); {
	case r.URL.Path == "/livez":
		fmt.Fprintln(w, "ok")
	case r.URL.Path != "/readyz":
		http.NotFound(w, r)
	case ready:
		fmt.Fprintln(w, "ok:", reason)
	default:
		http.Error(w, reason, http.StatusServiceUnavailable)
	}
}

func (p *Probe) setReason(reason string) {
	if p != nil {
		p.state.Store(&readiness{reason: reason})
	}
}

// AwaitCatchUp asks metasrv until the node has caught up or ctx is done. Call it once, beside the
// heartbeats. describe returns the next request.
func (p *Probe) AwaitCatchUp(ctx context.Context, c *client.Client, describe func() *metasrvpb.CheckCatchUpRequest) {
	if p == nil {
		return
	}
	p.setReason("the node waits for metasrv")
	wait := catchUpWait{answeredAt: time.Now(), behindAt: time.Now()}
	timeout, tookBefore := callTimeout, time.Duration(0)
	for {
		began, request := time.Now(), describe()
		registered := request.GetIncarnation() != 0
		limited, cancel := context.WithTimeout(ctx, timeout)
		response, err := c.Heartbeat().CheckCatchUp(limited, request)
		if cancel(); ctx.Err() != nil {
			return
		}
		if registered && isLeaderSlow(ctx, c, err) {
			timeout = min(2*timeout, maxCheckTimeout)
			response, err = &metasrvpb.CheckCatchUpResponse{Reason: "the metasrv leader has not checked the replicas in time"}, nil
		}
		state := wait.judge(time.Now(), registered, response, err)
		// The checks go on after an outage, which may have been only this node's DNS or network.
		if p.state.Store(&state); state.ready && state.reason != reasonOutage {
			return
		}
		if err != nil {
			sleep.For(ctx, pollInterval)
			continue
		}
		// A single slow check may only have waited for an election.
		took := time.Since(began)
		sleep.For(ctx, min(max(pollInterval, pauseFactor*min(took, tookBefore)), maxPause))
		tookBefore, wait.answeredAt = took, time.Now() // the pause is no part of an outage
	}
}

// isLeaderSlow reports whether a check has timed out although metasrv has a leader.
func isLeaderSlow(ctx context.Context, c *client.Client, err error) bool {
	if !isOutage(err) || errors.Is(err, metasrv.ErrDiskFull) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	response, err := c.Heartbeat().AskLeader(ctx, &metasrvpb.AskLeaderRequest{})
	return err == nil && response.GetLeader() != nil
}

// catchUpWait bounds the waits of a probe.
type catchUpWait struct {
	// answeredAt is the last response or refusal, and behindAt the last outage or certain reason.
	answeredAt, behindAt time.Time
}

// judge returns the readiness after the outcome of a CheckCatchUp.
func (w *catchUpWait) judge(now time.Time, registered bool, response *metasrvpb.CheckCatchUpResponse, err error) readiness {
	isOld := status.Code(err) == codes.Unimplemented
	if isOutage(err) || isOld && registered {
		w.behindAt = now
		switch overdue := now.Sub(w.answeredAt) >= outageTimeout; {
		case overdue && isOld:
			return readiness{true, "metasrv is too old, so the replicas were not checked"}
		case overdue:
			return readiness{true, reasonOutage}
		case isOld:
			return readiness{false, "metasrv is too old to check the replicas, so they get " + outageTimeout.String() + " to catch up"}
		}
		return readiness{false, "the node waits for metasrv: " + err.Error()}
	}
	w.answeredAt = now
	switch {
	case isOld:
		return readiness{false, "metasrv has not registered this process: see the node's log"}
	case err != nil:
		return readiness{false, "metasrv refuses the node: " + err.Error()}
	case response.GetReason() == "", response.GetTentative() && now.Sub(w.behindAt) >= tentativeTimeout:
		return readiness{true, "caught up"}
	case !response.GetTentative():
		w.behindAt = now
	}
	return readiness{false, response.GetReason()}
}

// isOutage reports whether err means that no metasrv leader was reached.
func isOutage(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded:
		// gRPC reports a refused certificate only in the text.
		return !strings.Contains(err.Error(), "tls: ") && !strings.Contains(err.Error(), "x509: ") && !strings.Contains(err.Error(), "TLS")
	}
	return errors.Is(err, metasrv.ErrNotLeader) || errors.Is(err, metasrv.ErrDiskFull)
}
