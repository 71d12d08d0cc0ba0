package bench

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// connPool holds a benchmark's raw gRPC connections to the members. To save client CPU, it skips
// the client library's per-call routing and retries, and rediscovers members only after a failure.
type connPool struct {
	members func(context.Context) []Member
	// security holds the dial options for TLS and the auth token.
	security     []grpc.DialOption
	memberFilter string
	conns        int
	timeout      time.Duration

	ctx     context.Context
	stop    context.CancelFunc
	helpers sync.WaitGroup
	current atomic.Pointer[connSet]
	// searching serializes member discovery.
	searching sync.Mutex

	// started and completed count calls, so that cancelStalledCalls can detect a hung member.
	started, completed atomic.Uint64
}

// connSet is one generation of connections. Each member discovery replaces it.
type connSet struct {
	names []string
	conns []*grpc.ClientConn
	ctx   context.Context
	end   context.CancelFunc

	mu sync.Mutex
	// calls counts the calls in flight. Once replaced is set, no new call may start, and idle is
	// closed when calls reaches 0.
	calls    int
	replaced bool
	idle     chan struct{}
}

// enter registers a call in flight. It returns false if the set has been replaced.
func (k *connSet) enter() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replaced {
		return false
	}
	k.calls++
	return true
}

func (k *connSet) leave() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.calls--; k.replaced && k.calls == 0 {
		close(k.idle)
	}
}

// replace marks the set as replaced. It returns a channel that is closed when all calls have ended.
func (k *connSet) replace() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replaced = true; k.calls == 0 {
		close(k.idle)
	}
	return k.idle
}

// The retry interval and the timeout of member discovery, and a client's backoff after a rejected
// request.
const (
	searchPause   = 20 * time.Millisecond
	searchTimeout = 500 * time.Millisecond
	refusedPause  = 10 * time.Millisecond
)

// openConnPool finds the members and connects to them. It gives up after o.Timeout.
func openConnPool(ctx context.Context, at Cluster, o *Options) (*connPool, error) {
	security, err := at.Client.SecurityOptions()
	if err != nil {
		return nil, err
	}
	l := &connPool{members: at.Members, security: security, memberFilter: o.Members, conns: o.Conns, timeout: o.Timeout}
	l.ctx, l.stop = context.WithCancel(ctx)
	first, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if err := l.search(first); err != nil {
		l.stop()
		return nil, err
	}
	l.helpers.Go(l.cancelStalledCalls)
	return l, nil
}

func (l *connPool) close() {
	l.stop()
	l.helpers.Wait()
	l.current.Load().close()
}

// names returns the ids of the members that the pool is connected to.
func (l *connPool) names() []string { return l.current.Load().names }

// call sends an encoded request on the connection assigned to the given client index.
func (l *connPool) call(client int, method string, request []byte, resp *loadgen.Response) error {
	k := l.enter()
	err := loadgen.Call(k.ctx, k.conns[client%len(k.conns)], method, request, resp)
	l.leave(k)
	if err != nil {
		l.handleError(k, err)
	}
	return err
}

// conn returns the connection of the given client index, for use with a generated gRPC stub. The
// caller must pass the RPC's error, or nil, to done.
func (l *connPool) conn(client int) (conn *grpc.ClientConn, ctx context.Context, done func(error)) {
	k := l.enter()
	return k.conns[client%len(k.conns)], k.ctx, func(err error) {
		l.leave(k)
		if err != nil {
			l.handleError(k, err)
		}
	}
}

// enter returns the current connSet, and registers a call in flight on it.
func (l *connPool) enter() *connSet {
	for {
		if k := l.current.Load(); k.enter() {
			l.started.Add(1)
			return k
		}
	}
}

func (l *connPool) leave(k *connSet) {
	l.completed.Add(1)
	k.leave()
}

// leaderChanged lists the error reasons that indicate a leader change.
var leaderChanged = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// handleError rediscovers the members after a leader change or a connection error. After other
// errors, it backs off briefly.
func (l *connPool) handleError(k *connSet, err error) {
	// A leader change calls for rediscovery only if the benchmark targets just the leader.
	changed := l.memberFilter == MembersLeader && slices.Contains(leaderChanged, client.Reason(err))
	if !changed && !isConnectionError(err) {
		loadgen.Sleep(l.ctx, refusedPause)
		return
	}
	l.searching.Lock()
	defer l.searching.Unlock()
	if l.current.Load() != k {
		return
	}
	// Ignore the error: discovery keeps retrying until the benchmark stops.
	_ = l.search(l.ctx)
}

// catchUp waits until all target members have applied the current revision, so that stale reads
// find the prepared keys.
func (l *connPool) catchUp(ctx context.Context, c *client.Client) error {
	now, err := c.Store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte{0}, KeysOnly: true})
	if err != nil {
		return err
	}
	h := &metasrvpb.RequestHeader{
		ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE, MinRevision: now.GetHeader().GetRevision(),
	}
	for _, conn := range l.current.Load().conns {
		if _, err := metasrvpb.NewStoreClient(conn).Range(ctx, &metasrvpb.RangeRequest{Header: h, Key: []byte{0}, KeysOnly: true}); err != nil {
			return err
		}
	}
	return nil
}

func isConnectionError(err error) bool {
	return client.Reason(err) == "" && slices.Contains([]codes.Code{codes.Unavailable, codes.Canceled, codes.DeadlineExceeded}, status.Code(err))
}

// search polls the cluster until it has a ready leader, and then connects to the target members.
func (l *connPool) search(ctx context.Context) error {
	for {
		asking, cancel := context.WithTimeout(ctx, searchTimeout)
		members := l.members(asking)
		cancel()
		if wanted := l.targets(members); len(wanted) > 0 {
			return l.connect(wanted)
		}
		if !loadgen.Sleep(ctx, searchPause) {
			return metasrv.ErrNotLeader.With("no metasrv leader that is ready was found")
		}
	}
}

// targets returns the members that l.memberFilter selects, or nil if no leader is ready.
func (l *connPool) targets(members []Member) []Member {
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Leader && m.Ready }) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool {
		return l.memberFilter == MembersLeader && !m.Leader || l.memberFilter == MembersFollowers && m.Leader
	})
}

func (l *connPool) connect(members []Member) error {
	k := &connSet{idle: make(chan struct{})}
	for range l.conns {
		for _, m := range members {
			conn, err := grpc.NewClient("passthrough:///"+m.Endpoint,
				append(l.security[:len(l.security):len(l.security)], grpc.WithNoProxy(),
					grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)))...)
			if err != nil {
				k.close()
				return err
			}
			k.conns = append(k.conns, conn)
		}
	}
	for _, m := range members {
		k.names = append(k.names, m.ID)
	}
	k.ctx, k.end = context.WithCancel(l.ctx)
	if old := l.current.Swap(k); old != nil {
		l.helpers.Go(func() { l.retire(old) })
	}
	return nil
}

// retire closes the replaced set k once its calls have finished, or after l.timeout. Closing
// immediately would fail calls that the old leader can still answer.
func (l *connPool) retire(k *connSet) {
	timer := time.NewTimer(l.timeout)
	defer timer.Stop()
	select {
	case <-k.replace():
	case <-timer.C:
	case <-l.ctx.Done():
	}
	k.close()
}

// maxResponseBytes is the size of the largest response that a member sends, in bytes.
const maxResponseBytes = 256 << 20

func (k *connSet) close() {
	if k.end != nil {
		k.end()
	}
	for _, conn := range k.conns {
		conn.Close()
	}
}

// cancelStalledCalls cancels all calls in progress if no response has arrived for l.timeout.
func (l *connPool) cancelStalledCalls() {
	ticker := time.NewTicker(l.timeout / 4)
	defer ticker.Stop()
	last, since := uint64(0), time.Now()
	for {
		select {
		case <-l.ctx.Done():
			return
		case now := <-ticker.C:
			completed := l.completed.Load()
			if completed != last || l.started.Load() == completed {
				last, since = completed, now
				continue
			}
			if now.Sub(since) >= l.timeout {
				since = now
				l.current.Load().end()
			}
		}
	}
}
