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
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// connPool holds a benchmark's raw gRPC connections to the members. To save client CPU, it skips
// the client library's per-call routing and retries, and rediscovers members only after a failure.
type connPool struct {
	members func(context.Context) []Member
	// dialOptions holds the dial options for TLS and the auth token.
	dialOptions  []grpc.DialOption
	memberFilter string
	conns        int
	timeout      time.Duration

	ctx        context.Context
	stop       context.CancelFunc
	background sync.WaitGroup
	current    atomic.Pointer[connSet]
	// discoveryMu serializes member discovery.
	discoveryMu sync.Mutex

	// started and completed count calls, so that cancelStalledCalls can detect a hung member.
	started, completed atomic.Uint64
}

// connSet is one generation of connections. Each member discovery replaces it.
type connSet struct {
	memberIDs []string
	conns     []*grpc.ClientConn
	ctx       context.Context
	cancel    context.CancelFunc

	mu sync.Mutex
	// calls counts the calls in flight. Once replaced is set, no new call may start, and idle is
	// closed when calls reaches 0.
	calls    int
	replaced bool
	idle     chan struct{}
}

// beginCall registers a call in flight. It returns false if the set has been replaced.
func (k *connSet) beginCall() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replaced {
		return false
	}
	k.calls++
	return true
}

func (k *connSet) endCall() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.calls--; k.replaced && k.calls == 0 {
		close(k.idle)
	}
}

// markReplaced marks the set as replaced. It returns a channel that is closed when all calls have
// ended.
func (k *connSet) markReplaced() <-chan struct{} {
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
	discoveryRetryInterval = 20 * time.Millisecond
	discoveryTimeout       = 500 * time.Millisecond
	rejectionBackoff       = 10 * time.Millisecond
)

// openConnPool finds the members and connects to them. It gives up after o.Timeout.
func openConnPool(ctx context.Context, cluster Cluster, o *Options) (*connPool, error) {
	security, err := cluster.Client.SecurityOptions()
	if err != nil {
		return nil, err
	}
	l := &connPool{members: cluster.Members, dialOptions: security, memberFilter: o.Members, conns: o.Conns, timeout: o.Timeout}
	l.ctx, l.stop = context.WithCancel(ctx)
	first, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if err := l.discoverMembers(first); err != nil {
		l.stop()
		return nil, err
	}
	l.background.Go(l.cancelStalledCalls)
	return l, nil
}

func (l *connPool) close() {
	l.stop()
	l.background.Wait()
	l.current.Load().close()
}

// memberIDs returns the ids of the members that the pool is connected to.
func (l *connPool) memberIDs() []string { return l.current.Load().memberIDs }

// call sends an encoded request on the connection assigned to the given client index.
func (l *connPool) call(client int, method string, request []byte, resp *loadgen.Response) error {
	k := l.beginCall()
	err := loadgen.Call(k.ctx, k.conns[client%len(k.conns)], method, request, resp)
	l.endCall(k)
	if err != nil {
		l.handleError(k, err)
	}
	return err
}

// conn returns the connection of the given client index, for use with a generated gRPC stub. The
// caller must pass the RPC's error, or nil, to done.
func (l *connPool) conn(client int) (conn *grpc.ClientConn, ctx context.Context, done func(error)) {
	k := l.beginCall()
	return k.conns[client%len(k.conns)], k.ctx, func(err error) {
		l.endCall(k)
		if err != nil {
			l.handleError(k, err)
		}
	}
}

// beginCall returns the current connSet, and registers a call in flight on it.
func (l *connPool) beginCall() *connSet {
	for {
		if k := l.current.Load(); k.beginCall() {
			l.started.Add(1)
			return k
		}
	}
}

func (l *connPool) endCall(k *connSet) {
	l.completed.Add(1)
	k.endCall()
}

// leaderChangeReasons lists the error reasons that indicate a leader change.
var leaderChangeReasons = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// handleError rediscovers the members after a leader change or a connection error. After other
// errors, it backs off briefly.
func (l *connPool) handleError(k *connSet, err error) {
	// A leader change requires rediscovery only if the benchmark sends all requests to the leader.
	changed := l.memberFilter == MembersLeader && slices.Contains(leaderChangeReasons, client.Reason(err))
	if !changed && !isConnectionError(err) {
		loadgen.Sleep(l.ctx, rejectionBackoff)
		return
	}
	l.discoveryMu.Lock()
	defer l.discoveryMu.Unlock()
	if l.current.Load() != k {
		return
	}
	// Ignore the error: discovery keeps retrying until the benchmark stops.
	_ = l.discoverMembers(l.ctx)
}

// awaitCurrentRevision waits until all target members have applied the current revision, so that
// stale reads find the prepared keys.
func (l *connPool) awaitCurrentRevision(ctx context.Context, c *client.Client) error {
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

// discoverMembers polls the cluster until it has a ready leader, and then connects to the target
// members.
func (l *connPool) discoverMembers(ctx context.Context) error {
	for {
		asking, cancel := context.WithTimeout(ctx, discoveryTimeout)
		members := l.members(asking)
		cancel()
		if wanted := l.targetMembers(members); len(wanted) > 0 {
			return l.connect(wanted)
		}
		if !loadgen.Sleep(ctx, discoveryRetryInterval) {
			return metasrv.ErrNotLeader.With("no metasrv leader that is ready was found")
		}
	}
}

// targetMembers returns the members that l.memberFilter selects, or nil if no leader is ready.
func (l *connPool) targetMembers(members []Member) []Member {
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
				append(l.dialOptions[:len(l.dialOptions):len(l.dialOptions)], grpc.WithNoProxy(),
					grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)))...)
			if err != nil {
				k.close()
				return err
			}
			k.conns = append(k.conns, conn)
		}
	}
	for _, m := range members {
		k.memberIDs = append(k.memberIDs, m.ID)
	}
	k.ctx, k.cancel = context.WithCancel(l.ctx)
	if old := l.current.Swap(k); old != nil {
		l.background.Go(func() { l.closeWhenIdle(old) })
	}
	return nil
}

// closeWhenIdle closes the replaced set k once its calls have finished, or after l.timeout. Closing
// immediately would fail calls that the old leader can still answer.
func (l *connPool) closeWhenIdle(k *connSet) {
	timer := time.NewTimer(l.timeout)
	defer timer.Stop()
	select {
	case <-k.markReplaced():
	case <-timer.C:
	case <-l.ctx.Done():
	}
	k.close()
}

// maxResponseBytes is the size of the largest response that a member sends, in bytes.
const maxResponseBytes = 256 << 20

func (k *connSet) close() {
	if k.cancel != nil {
		k.cancel()
	}
	for _, conn := range k.conns {
		conn.Close()
	}
}

// cancelStalledCalls cancels all calls in progress if no response has arrived for l.timeout.
func (l *connPool) cancelStalledCalls() {
	last, since := uint64(0), time.Now()
	for now := range sleep.Every(l.ctx, l.timeout/4) {
		completed := l.completed.Load()
		if completed != last || l.started.Load() == completed {
			last, since = completed, now
			continue
		}
		if now.Sub(since) >= l.timeout {
			since = now
			l.current.Load().cancel()
		}
	}
}
