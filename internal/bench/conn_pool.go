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

// connPool has the connections of a measurement. The client library would choose the member and
// prepare retries for each call. connPool does that only after a failed call.
type connPool struct {
	members func(context.Context) []Member
	// security has the options that encrypt the connections, and that send the token.
	security     []grpc.DialOption
	memberFilter string
	conns        int
	timeout      time.Duration

	ctx     context.Context
	stop    context.CancelFunc
	helpers sync.WaitGroup
	current atomic.Pointer[connSet]
	// searching is held during a search for the members.
	searching sync.Mutex

	// cancelStalledCalls compares started and completed to detect a member that hangs.
	started, completed atomic.Uint64
}

// connSet has the connections to the members that one search has found.
type connSet struct {
	names []string
	conns []*grpc.ClientConn
	ctx   context.Context
	end   context.CancelFunc

	mu sync.Mutex
	// calls is the number of calls in progress. replaced means that no further call begins. idle is
	// closed when the last call has ended after that.
	calls    int
	replaced bool
	idle     chan struct{}
}

// enter counts a call. It returns false if the set was replaced.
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

// The time between two searches, the time for one search, and the pause of a client after a refused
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

// names returns the members that get the requests.
func (l *connPool) names() []string { return l.current.Load().names }

// call sends one request for a client.
func (l *connPool) call(client int, method string, request []byte, resp *loadgen.Response) error {
	k := l.enter()
	err := loadgen.Call(k.ctx, k.conns[client%len(k.conns)], method, request, resp)
	l.leave(k)
	if err != nil {
		l.handleError(k, err)
	}
	return err
}

// conn returns a client's connection, for a call by generated code. The caller must pass the error
// of each call to done.
func (l *connPool) conn(client int) (conn *grpc.ClientConn, ctx context.Context, done func(error)) {
	k := l.enter()
	return k.conns[client%len(k.conns)], k.ctx, func(err error) {
		l.leave(k)
		if err != nil {
			l.handleError(k, err)
		}
	}
}

// enter begins a call.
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

// leaderChanged has the reasons of errors that a change of the metasrv leader causes.
var leaderChanged = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// handleError searches the members again if the error says that they have changed. Otherwise it
// delays the client.
func (l *connPool) handleError(k *connSet, err error) {
	// If followers are asked, too, a refusal doesn't mean that the members have changed.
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
	// The search fails only when the measurement is over.
	_ = l.search(l.ctx)
}

// catchUp waits until all members that get requests have every write so far, because stale reads
// must find the keys.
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

// search asks the members until it has found the wanted ones, and connects to them.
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

// targets returns the members that should get the requests. It returns none if there is no metasrv
// leader that is ready.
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

// retire closes replaced connections when their calls have ended. A former leader still serves
// these calls, so closing earlier would add false failures. Calls that hang are cancelled after
// l.timeout.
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
