package server

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// testNode is a member with a state machine in memory. The test decides whether it is the metasrv
// leader.
type testNode struct {
	*memory.Node
	Membership // nil, because only a real node can change members
	self       *storagepb.MemberRecord
	duties     func(context.Context, raftfsm.Leadership) error

	mu         sync.Mutex
	leader     *storagepb.MemberRecord
	leadership *raftfsm.Leadership
	term       uint64
	endTerm    func()
	failed     chan struct{}
	err        error
	// age is the result of Age, or 0 if the age is not known.
	age time.Duration
	// diskOut is the reason why the disk can't be written, or nil.
	diskOut error
	// otherFull and otherNotReady are what the member m2 tells the metasrv leader.
	otherFull     bool
	otherNotReady string
	otherNotices  []string
	// shortage is the reason why no majority can write, or nil.
	shortage error
	// onBarrier, if set, is called at the start of Barrier and ReadBarrier.
	onBarrier atomic.Pointer[func()]
	// onPropose, if set, is called at the start of Propose.
	onPropose atomic.Pointer[func(storagepb.CommandKind)]
	// refuses, if set, returns the error with which a command is refused, or nil to execute the
	// command.
	refuses atomic.Pointer[func(state.Proposal) error]
	// onResign, if set, is called by Resign.
	onResign atomic.Pointer[func()]
	// shortages counts the calls of Shortage. Each refusal calls it while there is no metasrv
	// leader.
	shortages atomic.Int64
	// onGet, if set, is called with each key that is read from a view.
	onGet atomic.Pointer[func(key string)]
	// wrapView, if set, is applied to each result of View.
	wrapView atomic.Pointer[func(state.View) state.View]
	// otherMoved gives the member m2 another address.
	otherMoved atomic.Bool
	// quarantined puts the state in quarantine.
	quarantined atomic.Bool
	// revisionsAwaited counts the calls of WaitRevision that had to wait.
	revisionsAwaited atomic.Int64
}

const (
	testMember = "m1"
	// otherAddr is the client address of the other member. Nothing dials it.
	otherAddr = "10.0.0.2:3002"
)

func newTestNode(s *Server) *testNode {
	return &testNode{
		Node:   memory.New(Appliers()...),
		self:   &storagepb.MemberRecord{Id: testMember, GrpcAddr: s.GRPCAddr(), HttpAddr: s.HTTPAddr(), RaftAddr: s.RaftAddr(), Version: "test"},
		duties: s.duties.Run,
		failed: make(chan struct{}),
	}
}

// lead makes this member the metasrv leader in a new term.
func (n *testNode) lead(t testing.TB) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.term++
	n.SetTerm(n.term)
	n.leader = n.self
	if _, err := n.Node.Propose(t.Context(), state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED,
		Payload: &storagepb.LeaderEstablished{Term: n.term, Member: n.self, ProposedClusterId: memory.ClusterID},
	}); err != nil {
		t.Fatal(err)
	}
	l := raftfsm.Leadership{Term: n.term, Now: n.Now}
	n.leadership = &l
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := n.duties(ctx, l); err != nil {
			t.Errorf("duties of term %d: %v", l.Term, err)
		}
	}()
	n.endTerm = func() {
		cancel()
		<-done
	}
}

// follow makes this member a follower of leader. If leader is nil, there is no metasrv leader.
func (n *testNode) follow(leader *storagepb.MemberRecord) {
	n.mu.Lock()
	end := n.endTerm
	n.leader, n.leadership, n.endTerm = leader, nil, nil
	n.mu.Unlock()
	if end != nil {
		end()
	}
}

func otherMember() *storagepb.MemberRecord {
	return &storagepb.MemberRecord{Id: "m2", GrpcAddr: otherAddr}
}

func (n *testNode) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	if _, ok := n.Leadership(); !ok {
		return state.Result{}, metasrv.ErrNotLeader.With("the test node does not lead")
	}
	if f := n.onPropose.Load(); f != nil {
		(*f)(p.Kind)
	}
	if f := n.refuses.Load(); f != nil {
		if err := (*f)(p); err != nil {
			return state.Result{}, err
		}
	}
	return n.Node.Propose(ctx, p)
}

// View returns the current state. If onGet is set, it reports each read to onGet.
func (n *testNode) View() state.View {
	if f := n.onGet.Load(); f != nil {
		return spyView{n.Node.View(), *f}
	}
	if f := n.wrapView.Load(); f != nil {
		return (*f)(n.Node.View())
	}
	if n.quarantined.Load() {
		return memory.Quarantined(n.Node.View())
	}
	return n.Node.View()
}

// spyView calls get with each key that is read.
type spyView struct {
	state.View
	get func(key string)
}

func (v spyView) Get(key string) ([]byte, bool) {
	v.get(key)
	return v.View.Get(key)
}

func (n *testNode) Barrier(ctx context.Context) (state.View, error) {
	if f := n.onBarrier.Load(); f != nil {
		(*f)()
	}
	if _, ok := n.Leadership(); !ok {
		return nil, metasrv.ErrNotLeader.With("the test node does not lead")
	}
	return n.Node.Barrier(ctx)
}

// ReadBarrier succeeds if a metasrv leader is known.
func (n *testNode) ReadBarrier(ctx context.Context) (state.View, error) {
	if f := n.onBarrier.Load(); f != nil {
		(*f)()
	}
	if _, ok := n.Leader(); !ok {
		return nil, metasrv.ErrNotLeader.With("the test node knows no metasrv leader")
	}
	return n.Node.Barrier(ctx)
}

func (n *testNode) Age() (time.Duration, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.age, n.age > 0
}

func (n *testNode) setAge(age time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.age = age
}

func (n *testNode) WaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	if n.View().Revision() < revision {
		n.revisionsAwaited.Add(1)
	}
	if _, err := n.Node.WaitRevision(ctx, revision); err != nil {
		return nil, err
	}
	return n.View(), nil
}

func (n *testNode) Leader() (*storagepb.MemberRecord, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader, n.leader != nil
}

func (n *testNode) Leadership() (raftfsm.Leadership, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leadership == nil {
		return raftfsm.Leadership{}, false
	}
	return *n.leadership, true
}

func (n *testNode) Members() []raftfsm.Member {
	leader, _ := n.Leader()
	n.mu.Lock()
	defer n.mu.Unlock()
	other := otherMember()
	if n.otherMoved.Load() {
		other.GrpcAddr = "10.0.0.4:3002"
	}
	return []raftfsm.Member{
		{Record: other, Voter: true, Leader: leader.GetId() == "m2", DiskFull: n.otherFull, NotReady: n.otherNotReady, Notices: n.otherNotices},
		{Record: n.self, Voter: true, Leader: leader.GetId() == testMember},
	}
}

func (n *testNode) Status() raftfsm.Status {
	view := n.View()
	n.mu.Lock()
	defer n.mu.Unlock()
	return raftfsm.Status{Term: n.term, Revision: view.Revision(), State: "Follower", ClusterID: machine.ClusterID(view), CaughtUp: true,
		DiskOut: n.diskOut != nil, DiskFull: n.diskOut, Quarantined: machine.QuarantineRecord(view) != nil}
}

func (n *testNode) Hashes() raftfsm.Hashes {
	view := n.View().(*machine.View)
	return raftfsm.Hashes{Index: view.Position().Index, Hash: view.Hash(), Earlier: map[uint64]uint64{256: 7, 128: 8}, Build: "test/1"}
}

func (n *testNode) Snapshot() snapshot.Snapshot {
	view := n.View().(*machine.View)
	return snapshot.Snapshot{
		Meta:  &storagepb.ImageMeta{Version: snapshot.Version, Revision: view.Revision(), Keys: uint64(view.Len())},
		Pairs: view.Ascend("", ""),
	}
}

func (n *testNode) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err = err
	close(n.failed)
}

func (n *testNode) Done() <-chan struct{} { return n.failed }

func (n *testNode) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

func (n *testNode) Resign(context.Context) {
	if f := n.onResign.Load(); f != nil {
		(*f)()
	}
}

func (n *testNode) Close(context.Context) error {
	n.follow(nil)
	return nil
}

func (n *testNode) Shortage() error {
	n.shortages.Add(1)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.shortage
}

func (n *testNode) Glance(use func(state.View)) { use(n.View()) }
func (n *testNode) WhileMapped(func())          {}
