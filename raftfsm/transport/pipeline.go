package transport

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/mesh"
)

const (
	// maxInFlight is the hard limit for the requests of one pipeline that lack a response.
	maxInFlight = 4 * mesh.PipelineDepth
	// idleRequestDelay is how long an empty append waits for a response to others. During a
	// leadership transfer, raft repeats it in a loop until all entries are acknowledged.
	idleRequestDelay = time.Millisecond
	// restartTime is about what a new pipeline costs, beyond its round trips.
	restartTime = 500 * time.Millisecond
	// smallRequestBytes is the size up to which the sync costs more than the bytes of a request.
	smallRequestBytes = 16 << 10
)

// pipeline sends appends to one follower without waiting for the responses. It wraps raft's own
// pipeline, which has these faults in v1.7.3:
//
//   - It deadlocks if raft sends after a refused append, because nobody reads the responses any
//     more (hashicorp/raft#612). Here, receive always reads them, and a refusal fails all later
//     sends.
//   - Raft sends one request for each new entry, so a backlog would drain only while entries are
//     proposed. Here, AppendEntries sends the whole backlog.
//   - Its window is fixed. A follower syncs its log once for each request, so a slow disk needs few
//     large requests. Here, the window follows the latency.
type pipeline struct {
	t     *Transport
	id    raft.ServerID
	inner raft.AppendPipeline
	// responses passes the completed requests to raft.
	responses chan raft.AppendFuture
	// newCommit is signalled by Transport.AnnounceCommit.
	newCommit chan struct{}
	// ended is closed after a failure or a refusal, and by Close.
	ended      chan struct{}
	end        func()
	goroutines sync.WaitGroup

	// sendMu is held while a request is sent. It guards nextEmptyAppend.
	sendMu disk.Lock
	// nextEmptyAppend continues the last request that was sent.
	nextEmptyAppend raft.AppendEntriesRequest

	mu sync.Mutex
	// inFlight has the requests without a response, oldest first.
	inFlight []*appendCall
	// responded is signalled when inFlight shrinks.
	responded chan struct{}
}

// AppendEntriesPipeline opens a pipeline to member id. A non-voter gets none, because replication
// to it is rate-limited.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.pacer.isNonvoter(id) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, t.dialTarget(id, addr))
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		t: t, id: id, inner: inner, sendMu: disk.NewLock(), responses: make(chan raft.AppendFuture, maxInFlight),
		newCommit: make(chan struct{}, 1), ended: make(chan struct{}), responded: make(chan struct{}, 1),
	}
	p.end = sync.OnceFunc(func() {
		close(p.ended)
		_ = inner.Close() // it only closes the connection, which unblocks a send
	})
	t.commits.subscribe(p.newCommit)
	p.goroutines.Go(p.receive)
	p.goroutines.Go(p.announceCommits)
	return p, nil
}

// AppendEntries sends req, and the entries after it if req could not hold all. It then sets
// req.Entries to the last ones sent, after which raft continues. It returns when the window has
// room again, so that raft's next request has all entries that were proposed meanwhile.
//
// The result is always nil, because raft takes the futures from Consumer.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(req.Entries) == 0 && p.countInFlight() > 0 {
		select {
		case <-p.responded:
		case <-time.After(idleRequestDelay):
		}
		return nil, p.sendCommitIndex(req.LeaderCommitIndex)
	}
	hasMore := p.t.fitEntries(req)
	for request := new(*req); ; {
		if err := p.sendEntries(request); err != nil {
			return nil, err
		}
		req.Entries = request.Entries
		if !hasMore || !p.t.reachability.isReplicationTarget(p.id, req.Term) {
			break
		}
		request = new(successorOf(request))
		request.LeaderCommitIndex = max(req.LeaderCommitIndex, p.t.commits.latest())
		if hasMore = p.t.fill(request); len(request.Entries) == 0 {
			break
		}
	}
	return nil, nil
}

// sendEntries sends req once its bytes fit into the window, and then waits for room for another
// request.
func (p *pipeline) sendEntries(req *raft.AppendEntriesRequest) error {
	size := dataBytes(req.Entries)
	err := p.await(func(_, bytes int) bool { return bytes == 0 || bytes+size <= MaxAppendBytes })
	if err != nil {
		return err
	}
	p.sendMu.Lock()
	err = p.send(req)
	p.sendMu.Unlock()
	if err != nil {
		return err
	}
	return p.await(func(requests, _ int) bool { return requests < p.window() })
}

// window returns how many requests with entries may be in flight. It allows twice the pace of the
// proposer, so that it only holds back entries for a follower that is slower than the majority.
func (p *pipeline) window() int {
	roundTrip := p.roundTrip()
	return 1 + int(2*roundTrip/mesh.AppendInterval(roundTrip, p.t.Progress(p.id).Took))
}

func (p *pipeline) roundTrip() time.Duration {
	if p.t.FastestRoundTrip == nil {
		return 0
	}
	return p.t.FastestRoundTrip(p.id)
}

// await waits until hasRoom accepts the number and the size of the requests with entries in flight.
func (p *pipeline) await(hasRoom func(requests, bytes int) bool) error {
	for !hasRoom(p.entriesInFlight()) {
		select {
		case <-p.responded:
		case <-p.ended:
			return raft.ErrPipelineShutdown
		}
	}
	return nil
}

func (p *pipeline) entriesInFlight() (requests, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, call := range p.inFlight {
		if len(call.req.Entries) > 0 {
			requests++
			bytes += dataBytes(call.req.Entries)
		}
	}
	return requests, bytes
}

func (p *pipeline) countInFlight() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.inFlight)
}

// send writes req to the connection. The caller must hold sendMu.
func (p *pipeline) send(req *raft.AppendEntriesRequest) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	call := p.t.beginCall(p.id, req)
	if err := p.t.prepare(req); err != nil {
		p.t.progress.end(p.id, call.message, false)
		return err
	}
	p.mu.Lock()
	p.inFlight = append(p.inFlight, call)
	p.mu.Unlock()
	if _, err := p.inner.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
		p.end()
		return err
	}
	p.nextEmptyAppend = successorOf(req)
	return nil
}

func (p *pipeline) checkOpen() error {
	select {
	case <-p.ended:
		return raft.ErrPipelineShutdown
	default:
		return nil
	}
}

// announceCommits tells the follower of each commit that no append has told it of.
func (p *pipeline) announceCommits() {
	for {
		select {
		case <-p.newCommit:
			_ = p.sendCommitIndex(p.t.commits.latest()) // raft's next request fails too
		case <-p.ended:
			return
		}
	}
}

// sendCommitIndex sends index, unless the follower would learn nothing from it.
func (p *pipeline) sendCommitIndex(index uint64) error {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	req := p.nextEmptyAppend
	if min(index, req.PrevLogEntry) <= req.LeaderCommitIndex || p.countInFlight() >= maxInFlight/2 {
		return cmp.Or(p.t.checkTerm(req.Term), p.checkOpen())
	}
	req.LeaderCommitIndex = index
	return p.send(&req)
}

// receive passes the responses to raft, up to the first failure.
func (p *pipeline) receive() {
	defer p.end()
	var lastWait time.Duration
	for {
		var future raft.AppendFuture
		select {
		case future = <-p.inner.Consumer():
		case <-p.ended:
			return
		case <-p.t.reachability.closed:
			return
		}
		err, resp := future.Error(), future.Response()
		// A wait shows the follower's speed only as far as the round trip doesn't explain it.
		wait := min(p.t.Progress(p.id).PendingFor(), time.Since(future.Start())-p.roundTrip())
		p.complete(resp, err)
		if err != nil {
			return // raft would ignore the error, and count the request as contact
		}
		select {
		case p.responses <- future:
		case <-p.ended:
			return
		}
		// One long wait may be a lost packet, after which the other responses arrive at once.
		if !resp.Success || p.isRestartFaster(min(wait, lastWait)) {
			return
		}
		lastWait = wait
	}
}

// isRestartFaster reports whether the follower would store the entries in flight sooner if raft
// sent them again in one request. That is so when its disk has become slow while the window was
// wide. serviceTime is how long it now needs for each request.
func (p *pipeline) isRestartFaster(serviceTime time.Duration) bool {
	// The follower completes a request or two of a closed connection, and then the new one.
	const restartRequests, restartRoundTrips = 3, 4
	requests, bytes := p.entriesInFlight()
	return requests > restartRequests && bytes <= requests*smallRequestBytes &&
		time.Duration(requests-restartRequests)*serviceTime > restartTime+restartRoundTrips*p.roundTrip()
}

// complete records the outcome of the oldest request.
func (p *pipeline) complete(resp *raft.AppendEntriesResponse, err error) {
	p.mu.Lock()
	call := p.inFlight[0]
	p.inFlight[0] = nil
	p.inFlight = p.inFlight[1:]
	p.t.endCall(call, resp, err)
	if len(p.inFlight) > 0 {
		p.t.progress.expectResponse(p.id, call.req.Term)
	}
	p.mu.Unlock()
	select {
	case p.responded <- struct{}{}:
	default:
	}
}

// Consumer returns the channel of completed requests.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close closes the connection, and abandons the requests in flight.
func (p *pipeline) Close() error {
	p.end()
	p.t.commits.unsubscribe(p.newCommit)
	p.goroutines.Wait()
	for _, call := range p.inFlight {
		p.t.progress.end(p.id, call.message, false)
	}
	return nil
}
