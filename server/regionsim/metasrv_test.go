package regionsim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/released"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server"
)

// quorum has the data that all members of metasrv share. It has a state machine in memory, and
// knows the metasrv leader.
type quorum struct {
	began time.Time
	// onUnknownField is called if a command has a field that a released member doesn't know.
	onUnknownField func(release string, field protoreflect.FullName)

	mu    sync.Mutex
	state *memory.Node
	term  uint64
	// leader is the metasrv leader, or nil if there is none.
	leader *member
	// leaderSince is the time at which the latest metasrv leader took over.
	leaderSince time.Time
	// advanced is how far the leader time of the state machine has advanced.
	advanced time.Duration
	// choices has the executed commands that watchChoices has not checked yet.
	choices []choice
	// barrier is how long a barrier of the metasrv leader takes, in nanoseconds.
	barrier atomic.Int64
	// executed, if set, is called after each executed command, before the proposer gets the result.
	executed atomic.Pointer[func(context.Context, state.Proposal)]
	// members are the running members. transfers receives the metasrv leader when it wants to hand
	// over.
	members   [2]atomic.Pointer[member]
	transfers chan *member
}

// newQuorum returns a quorum whose oldest member supports only the given command version.
func newQuorum(version uint32) *quorum {
	return &quorum{state: memory.NewAt(version, server.Appliers()...), began: time.Now(), term: 1, transfers: make(chan *member)}
}

// node returns the state machine.
func (q *quorum) node() *memory.Node {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state
}

// replace continues with another state.
func (q *quorum) replace(view *machine.View) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state, q.advanced = memory.NewFromView(view, server.Appliers()...), time.Duration(view.Position().Now)*time.Millisecond
}

// View returns the current state.
func (q *quorum) View() state.View { return q.node().View() }

// propose executes a command of a member, if the member is the metasrv leader.
func (q *quorum) propose(ctx context.Context, m *member, p state.Proposal) (state.Result, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.leader != m {
		return state.Result{}, metasrv.ErrNotLeader.With("member %s does not lead", m.record.GetId())
	}
	now := time.Since(q.began)
	q.state.Advance(now - q.advanced)
	q.advanced = now
	before := q.state.View()
	version := before.ClusterVersion()
	result, err := q.state.Propose(ctx, p)
	if err == nil && isChoice(p.Payload) {
		q.addChoice(p.Payload, before)
	}
	for _, r := range released.All() {
		if r.Version >= version && !errors.Is(err, metasrv.ErrClusterVersion) && r.FirstUnknownName(p.Payload) != "" {
			q.onUnknownField(r.Commit, r.FirstUnknownName(p.Payload))
		}
	}
	return result, err
}

// lead makes a member the metasrv leader in a new term. The previous metasrv leader notices this
// only when depose is called.
func (q *quorum) lead(m *member) error {
	q.mu.Lock()
	q.term++
	term := q.term
	q.state.SetTerm(term)
	q.leader = m
	q.leaderSince = time.Now()
	q.mu.Unlock()
	if _, err := q.propose(context.Background(), m, state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED,
		Payload: &storagepb.LeaderEstablished{Term: term, Member: m.record, ProposedClusterId: memory.ClusterID},
	}); err != nil {
		return fmt.Errorf("establish term %d: %w", term, err)
	}
	m.begin(raftfsm.Leadership{Term: term, Now: func() state.LeaderTime {
		return state.LeaderTime(time.Since(q.began).Milliseconds())
	}})
	return nil
}

// heardFrom returns the time from which the latest metasrv leader could receive heartbeats.
func (q *quorum) heardFrom() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leaderSince
}

// resign leaves the cluster without a metasrv leader.
func (q *quorum) resign() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leader = nil
}

// member is one member of metasrv. It implements server.Node.
type member struct {
	server.Membership // nil, because no test changes the members
	*memory.Node
	quorum *quorum
	record *storagepb.MemberRecord
	duties server.Duties
	server *server.Server
	host   *memnet.Host
	done   chan struct{}

	mu sync.Mutex
	// leadership is set from the beginning of a term until the member notices its end.
	leadership *raftfsm.Leadership
	end        func()
}

// begin runs the duties of a term.
func (m *member) begin(l raftfsm.Leadership) {
	m.depose()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leadership = &l
	m.end = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		if err := m.duties(ctx, l); err != nil {
			panic(fmt.Sprintf("member %s can't lead in term %d: %v", m.record.GetId(), l.Term, err))
		}
	}()
}

// depose makes the member notice that its term has ended.
func (m *member) depose() {
	m.mu.Lock()
	end := m.end
	m.leadership, m.end = nil, nil
	m.mu.Unlock()
	if end != nil {
		end()
	}
}

// leads reports whether the member is the current metasrv leader.
func (m *member) leads() bool {
	m.quorum.mu.Lock()
	defer m.quorum.mu.Unlock()
	return m.quorum.leader == m
}

func (m *member) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	result, err := m.quorum.propose(ctx, m, p)
	if executed := m.quorum.executed.Load(); err == nil && executed != nil {
		(*executed)(ctx, p)
	}
	return result, err
}

// Barrier returns an error if the member is not the current metasrv leader, even if the member has
// not noticed that.
func (m *member) Barrier(ctx context.Context) (state.View, error) {
	if takes := time.Duration(m.quorum.barrier.Load()); takes > 0 {
		select {
		case <-time.After(takes):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if !m.leads() {
		return nil, metasrv.ErrNotLeader.With("member %s does not lead", m.record.GetId())
	}
	return m.Node.Barrier(ctx)
}

func (m *member) ReadBarrier(ctx context.Context) (state.View, error) {
	if _, ok := m.Leader(); !ok {
		return nil, metasrv.ErrNotLeader.With("there is no metasrv leader")
	}
	return m.Node.Barrier(ctx)
}

func (m *member) Age() (time.Duration, bool) { return 0, false }

func (m *member) Leader() (*storagepb.MemberRecord, bool) {
	m.mu.Lock()
	led := m.leadership != nil
	m.mu.Unlock()
	if led {
		return m.record, true
	}
	m.quorum.mu.Lock()
	defer m.quorum.mu.Unlock()
	if m.quorum.leader == nil || m.quorum.leader == m {
		return nil, false
	}
	return m.quorum.leader.record, true
}

func (m *member) Leadership() (raftfsm.Leadership, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leadership == nil {
		return raftfsm.Leadership{}, false
	}
	return *m.leadership, true
}

func (m *member) Members() (members []raftfsm.Member) {
	for i := range m.quorum.members {
		other := m.quorum.members[i].Load()
		if other == nil {
			continue
		}
		known := raftfsm.Member{Record: other.record, Voter: true, Leader: other.leads()}
		if !known.Leader && m.leads() {
			known.Report = &peerpb.MemberReport{}
			other.server.Report(known.Report)
		}
		members = append(members, known)
	}
	return members
}

// TransferLeadership makes the other member lead. It returns when the caller's term has ended.
func (m *member) TransferLeadership(ctx context.Context, _ string) (string, error) {
	select {
	case m.quorum.transfers <- m:
	case <-ctx.Done():
	}
	<-ctx.Done()
	return "", ctx.Err()
}

// RequestTransfer makes the metasrv leader hand over, whichever member is asked.
func (m *member) RequestTransfer(ctx context.Context, _ string) (string, error) {
	m.quorum.mu.Lock()
	old := m.quorum.leader
	m.quorum.mu.Unlock()
	if old == nil {
		return "", metasrv.ErrNotLeader.With("there is no metasrv leader")
	}
	select {
	case m.quorum.transfers <- old:
	case <-ctx.Done():
	}
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if next, ok := m.Leader(); ok && next != old.record {
			return next.GetId(), nil
		}
	}
	return "", ctx.Err()
}

func (m *member) Status() raftfsm.Status {
	view := m.View()
	cluster := machine.Cluster(view)
	return raftfsm.Status{
		Revision: view.Revision(), State: "Follower", ClusterID: cluster.GetClusterId(), CaughtUp: true, ClusterVersion: view.ClusterVersion(),
		Incarnation: cluster.GetIncarnation(), Generation: cluster.GetGeneration(), RestoredAtMs: state.RestoredAt(view),
		Quarantined: cluster.GetQuarantine() != nil,
	}
}

func (m *member) Hashes() raftfsm.Hashes      { return raftfsm.Hashes{} }
func (m *member) Shortage() error             { return nil }
func (m *member) Snapshot() snapshot.Snapshot { return snapshot.Snapshot{} }
func (m *member) Glance(use func(state.View)) { use(m.View()) }
func (m *member) WhileMapped(func())          {}
func (m *member) Done() <-chan struct{}       { return m.done }
func (m *member) Err() error                  { return nil }

func (m *member) Close(context.Context) error {
	m.depose()
	return nil
}
