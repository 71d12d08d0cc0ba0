package frontend

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/internal/ping"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	reportInterval = time.Second
	// The datanode of a request is pinged after pingDelay. Its region is reported after
	// reportDelay.
	pingDelay, reportDelay = 500 * time.Millisecond, 10 * time.Second
	// A failure is reported for reportTime after its request has ended, and is remembered for
	// failureMemory. A failing request continues it if it began within maxGap.
	reportTime, failureMemory, maxGap = 5 * time.Second, time.Minute, 10 * time.Second
	// maxReportedRegions is the number of regions that metasrv reads.
	maxReportedRegions = 64
)

// failure describes the requests to a region that have not succeeded.
type failure struct {
	region metasrv.RegionID
	isRead bool
	// to and err belong to the last attempt.
	to             client.Endpoint
	err            error
	since, endedAt time.Time
	// disconnected has the nodes whose connections broke during requests.
	disconnected []uint64
}

// requestLog has the running requests of a Frontend, and its recent failures.
type requestLog struct {
	mu      sync.Mutex
	running map[*Request]struct{}
	// failed has the regions whose last request has failed.
	failed map[metasrv.RegionID]failure
	// disconnects has the times at which connections broke during requests.
	disconnects map[disconnect]time.Time
}

type disconnect struct {
	region metasrv.RegionID
	node   client.Endpoint
}

func newRequestLog() requestLog {
	return requestLog{running: map[*Request]struct{}{}, failed: map[metasrv.RegionID]failure{}, disconnects: map[disconnect]time.Time{}}
}

// Request follows one request through its attempts, so that metasrv learns if it keeps failing. Do
// uses one by itself. It is safe for concurrent use.
type Request struct {
	log *requestLog
	// log.mu guards the fields below.
	state failure
	// throttled means that the limit of the table has refused the last attempt.
	throttled bool
	// timesOut means that an attempt fails by itself once its bytes stop flowing.
	timesOut bool
}

// NewRequest returns a Request for a caller with its own retries. The caller must end it.
func (f *Frontend) NewRequest() *Request {
	return &Request{log: &f.requests, state: failure{since: time.Now()}}
}

type readKey struct{}

// AsRead marks the context of a read for Do. Otherwise reads that succeed can hide from metactl
// status that the writes to their region fail.
func AsRead(ctx context.Context) context.Context { return context.WithValue(ctx, readKey{}, true) }

// Attempt calls send, which sends the request to the leader of a region, and returns its error.
func (r *Request) Attempt(region metasrv.RegionID, to client.Endpoint, send func() error) error {
	l := r.log
	l.mu.Lock()
	if r.throttled { // waiting for a limit is no failure
		r.state.since, r.state.err = time.Now(), nil
	}
	_, wasFailing := l.running[r]
	earlier := r.state
	r.state.region, r.state.to, l.running[r] = region, to, struct{}{}
	l.mu.Unlock()
	err := send()
	l.recordError(region, to, err)
	// metasrv knows of a region below its minimum, and would wrongly suspect the leader's network.
	failed := err != nil && isTransient(err) && !isBelowMinInSync(err)
	_, throttled := client.AsThrottled(err)

	l.mu.Lock()
	defer l.mu.Unlock()
	r.state.err, r.throttled = err, throttled
	if failed {
		return err
	}
	delete(l.running, r)
	switch {
	case throttled && wasFailing: // a refusal doesn't show that the region works
		l.remember(earlier)
	case !throttled && (!r.state.isRead || l.failed[region].isRead):
		delete(l.failed, region)
	}
	return err
}

// remember records a failure that ends now. The caller holds l.mu.
func (l *requestLog) remember(f failure) {
	f.endedAt = time.Now()
	l.failed[f.region] = f.after(l.failed[f.region])
}

// isBelowMinInSync reports whether err has the reason of ErrTooFewInSync, in any engine's domain.
func isBelowMinInSync(err error) bool {
	for _, detail := range status.Convert(datanode.ToGRPC(err)).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.GetReason() == metasrv.ErrTooFewInSync.Reason
		}
	}
	return false
}

// RecordError notes if a gRPC connection broke during a request to a region. So metasrv can name a
// region whose requests crash one replica after the other. Request.Attempt does that too. Call it
// for reads that any replica may serve.
func (f *Frontend) RecordError(region metasrv.RegionID, to client.Endpoint, err error) {
	f.requests.recordError(region, to, err)
}

func (l *requestLog) recordError(region metasrv.RegionID, to client.Endpoint, err error) {
	// Only the text tells a broken connection from one that was never established.
	if s := status.Convert(err); s.Code() != codes.Unavailable || !strings.HasPrefix(s.Message(), "error reading from server") {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disconnects[disconnect{region, to}] = time.Now()
}

// End ends the request. It has failed if its last attempt had a transient error, unless the caller
// has cancelled it at once.
func (r *Request) End() {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	_, failed := l.running[r]
	delete(l.running, r)
	if failed && (time.Since(r.state.since) >= pingDelay || status.Code(datanode.ToGRPC(r.state.err)) != codes.Canceled) {
		l.remember(r.state)
	}
}

// after returns f as the continuation of an earlier failure, which may be zero.
func (f failure) after(earlier failure) failure {
	if earlier.since.IsZero() || !earlier.endedAt.IsZero() && f.since.Sub(earlier.endedAt) > maxGap {
		return f
	}
	if earlier.since.Before(f.since) {
		f.since = earlier.since
	}
	f.err, f.isRead = cmp.Or(f.err, earlier.err), f.isRead && earlier.isRead
	return f
}

// current returns one failure for each region that fails at the moment, the most telling first.
func (l *requestLog) current() []failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.failed, func(_ metasrv.RegionID, f failure) bool { return time.Since(f.endedAt) > failureMemory })
	maps.DeleteFunc(l.disconnects, func(_ disconnect, at time.Time) bool { return time.Since(at) > reportTime })
	found := maps.Clone(l.failed)
	maps.DeleteFunc(found, func(_ metasrv.RegionID, f failure) bool { return time.Since(f.endedAt) > reportTime })
	for r := range l.running {
		if f := r.state; time.Since(f.since) >= pingDelay {
			if r.timesOut && f.err == nil && time.Since(f.since) > attemptTimeout { // a transfer needs only a ping
				f.since = time.Now()
			}
			found[f.region] = f.after(found[f.region]).after(l.failed[f.region])
		}
	}
	for d, at := range l.disconnects {
		f, ok := found[d.region]
		if !ok {
			f = failure{region: d.region, to: d.node, since: at}
		}
		f.disconnected = append(f.disconnected, uint64(d.node.NodeID))
		found[d.region] = f
	}
	return slices.SortedFunc(maps.Values(found), func(a, b failure) int {
		return cmp.Or(cmp.Compare(len(b.disconnected), len(a.disconnected)), a.since.Compare(b.since))
	})
}

// reportFailures pings the datanodes of failing requests, and reports to metasrv until ctx is done.
// It sends nothing while all requests succeed.
func (f *Frontend) reportFailures(ctx context.Context) {
	var pings ping.Monitor
	var reportedAt time.Time
	for sleep.For(ctx, ping.RoundInterval) {
		failures := f.requests.current()
		if len(failures) > 0 {
			f.client.CheckWatches() // the new route must not wait at a member in the datanode's zone
		}
		if f.cfg.Pinger != nil {
			for _, failed := range failures {
				pings.Watch(peerOf(failed.to))
			}
			pings.Round(ctx, &f.watching, f.cfg.Pinger.Ping)
		}
		report := &metasrvpb.ReportFailuresRequest{Frontend: f.cfg.Name, UnreachablePeers: pings.Unreachable(), FailingRegions: failingRegions(failures)}
		if len(report.UnreachablePeers)+len(report.FailingRegions) == 0 || time.Since(reportedAt) < reportInterval {
			continue
		}
		reportedAt = time.Now()
		limited, cancel := context.WithTimeout(ctx, reportInterval)
		_, _ = f.client.Router().ReportFailures(limited, report) // the next report replaces it; earlier releases refuse it
		cancel()
	}
}

func failingRegions(failures []failure) (regions []*metasrvpb.FailingRegion) {
	for _, f := range failures {
		lasted := time.Since(f.since)
		if lasted < reportDelay && len(f.disconnected) == 0 || len(regions) == maxReportedRegions {
			continue
		}
		regions = append(regions, &metasrvpb.FailingRegion{
			RegionId: uint64(f.region), NodeId: uint64(f.to.NodeID), DurationMs: uint64(lasted.Milliseconds()),
			Error: shorten(status.Convert(f.err).Message()), DisconnectedNodeIds: f.disconnected,
		})
	}
	return regions
}

// shorten makes an error message fit into a request to metasrv.
func shorten(text string) string { return fmt.Sprintf("%.250s", strings.ToValidUTF8(text, "?")) }
