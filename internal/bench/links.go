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

// links has the connections of a measurement. The client library would choose the member and
// prepare retries for each call. links does that only after a failed call.
type links struct {
	members func(context.Context) []Member
	// security has the options that encrypt the connections, and that send the token.
	security []grpc.DialOption
	which    string
	conns    int
	timeout  time.Duration

	ctx     context.Context
	stop    context.CancelFunc
	helpers sync.WaitGroup
	current atomic.Pointer[link]
	// searching is held during a search for the members.
	searching sync.Mutex

	// watchAnswers compares started and answered to detect a member that hangs.
	started, answered atomic.Uint64
}

// link has the connections to the members that one search has found.
type link struct {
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

// enter counts a call. It returns false if the link was replaced.
func (k *link) enter() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replaced {
		return false
	}
	k.calls++
	return true
}

func (k *link) leave() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.calls--; k.replaced && k.calls == 0 {
		close(k.idle)
	}
}

// replace marks the link as replaced. It returns a channel that is closed when all calls have
// ended.
func (k *link) replace() <-chan struct{} {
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
	searchPause  = 20 * time.Millisecond
	searchAsk    = 500 * time.Millisecond
	refusedPause = 10 * time.Millisecond
)

// openLinks finds the members and connects to them. It gives up after o.Timeout.
func openLinks(ctx context.Context, at Cluster, o *Options) (*links, error) {
	security, err := at.Client.SecurityOptions()
	if err != nil {
		return nil, err
	}
	l := &links{members: at.Members, security: security, which: o.Members, conns: o.Conns, timeout: o.Timeout}
	l.ctx, l.stop = context.WithCancel(ctx)
	first, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if err := l.search(first); err != nil {
		l.stop()
		return nil, err
	}
	l.helpers.Go(l.watchAnswers)
	return l, nil
}

func (l *links) close() {
	l.stop()
	l.helpers.Wait()
	l.current.Load().close()
}

// names returns the members that get the requests.
func (l *links) names() []string { return l.current.Load().names }

// call sends one request for a client.
func (l *links) call(client int, method string, request []byte, answer *loadgen.Answer) error {
	k := l.enter()
	err := loadgen.Call(k.ctx, k.conns[client%len(k.conns)], method, request, answer)
	l.leave(k)
	if err != nil {
		l.failed(k, err)
	}
	return err
}

// conn returns a client's connection, for a call by generated code. The caller must pass the error
// of each call to done.
func (l *links) conn(client int) (conn *grpc.ClientConn, ctx context.Context, done func(error)) {
	k := l.enter()
	return k.conns[client%len(k.conns)], k.ctx, func(err error) {
		l.leave(k)
		if err != nil {
			l.failed(k, err)
		}
	}
}

// enter begins a call.
func (l *links) enter() *link {
	for {
		if k := l.current.Load(); k.enter() {
			l.started.Add(1)
			return k
		}
	}
}

func (l *links) leave(k *link) {
	l.answered.Add(1)
	k.leave()
}

// leaderChanged has the reasons of errors that a change of the metasrv leader causes.
var leaderChanged = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// failed searches the members again if the error says that they have changed. Otherwise it delays
// the client.
func (l *links) failed(k *link, err error) {
	// If followers are asked, too, a refusal doesn't mean that the members have changed.
	changed := l.which == MembersLeader && slices.Contains(leaderChanged, client.Reason(err))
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
func (l *links) catchUp(ctx context.Context, c *client.Client) error {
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
func (l *links) search(ctx context.Context) error {
	for {
		asking, cancel := context.WithTimeout(ctx, searchAsk)
		members := l.members(asking)
		cancel()
		if wanted := l.wanted(members); len(wanted) > 0 {
			return l.connect(wanted)
		}
		if !loadgen.Sleep(ctx, searchPause) {
			return metasrv.ErrNotLeader.With("no metasrv leader that is ready was found")
		}
	}
}

// wanted returns the members that should get the requests. It returns none if there is no metasrv
// leader that is ready.
func (l *links) wanted(members []Member) []Member {
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Leader && m.Ready }) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool {
		return l.which == MembersLeader && !m.Leader || l.which == MembersFollowers && m.Leader
	})
}

func (l *links) connect(members []Member) error {
	k := &link{idle: make(chan struct{})}
	for range l.conns {
		for _, m := range members {
			conn, err := grpc.NewClient("passthrough:///"+m.Endpoint,
				append(l.security[:len(l.security):len(l.security)], grpc.WithNoProxy(),
					grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswer)))...)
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

// retire closes a replaced link when its calls have ended. A former leader still answers these
// calls. Closing the link earlier would cause failures that are not the cluster's fault. Calls that
// hang are cancelled after l.timeout.
func (l *links) retire(k *link) {
	timer := time.NewTimer(l.timeout)
	defer timer.Stop()
	select {
	case <-k.replace():
	case <-timer.C:
	case <-l.ctx.Done():
	}
	k.close()
}

// maxAnswer is the size of the largest answer that a member sends, in bytes.
const maxAnswer = 256 << 20

func (k *link) close() {
	if k.end != nil {
		k.end()
	}
	for _, conn := range k.conns {
		conn.Close()
	}
}

// watchAnswers cancels all calls in progress if no call was answered for l.timeout.
func (l *links) watchAnswers() {
	ticker := time.NewTicker(l.timeout / 4)
	defer ticker.Stop()
	last, since := uint64(0), time.Now()
	for {
		select {
		case <-l.ctx.Done():
			return
		case now := <-ticker.C:
			answered := l.answered.Load()
			if answered != last || l.started.Load() == answered {
				last, since = answered, now
				continue
			}
			if now.Sub(since) >= l.timeout {
				since = now
				l.current.Load().end()
			}
		}
	}
}
