// Package memory runs the replicated state machine on a single node in memory, without a log. It is
// for tests of the packages that define commands. Package raftfsm runs the same state machine.
package memory

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const feedBytes = 32 << 20

// ClusterID is the fixed cluster id that New and NewAt use.
const ClusterID = 77

// Node is a single node that keeps its state in memory only. It is its own metasrv leader. Its term
// is 1 until SetTerm is called.
type Node struct {
	mu      sync.Mutex
	machine *machine.Machine
	feed    *machine.Feed
	view    *machine.View
	term    uint64
	now     state.LeaderTime
}

// New returns a node that runs the appliers on an empty state of the latest cluster version.
func New(appliers ...state.Applier) *Node { return NewAt(machine.EntryVersion, appliers...) }

// NewAt is like New, but starts at the given cluster version. It panics if this build doesn't
// support that version.
func NewAt(version uint32, appliers ...state.Applier) *Node {
	m := machine.New(appliers...)
	entry := &storagepb.Entry{Version: machine.FirstVersion, Commands: []*storagepb.Command{{
		Kind: storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED,
		Payload: state.Encode(&storagepb.LeaderEstablished{
			Term: 1, Member: &storagepb.MemberRecord{Id: "memory", CommandVersion: version}, ProposedClusterId: ClusterID,
		}),
	}}}
	if version > machine.FirstVersion {
		entry.Commands = append(entry.Commands, &storagepb.Command{
			Kind:    storagepb.CommandKind_COMMAND_KIND_SET_CLUSTER_VERSION,
			Payload: state.Encode(&storagepb.SetClusterVersion{From: machine.FirstVersion, Version: version}),
		})
	}
	if _, err := m.Apply(1, 1, state.Encode(entry)); err != nil {
		panic(err)
	}
	return &Node{machine: m, feed: machine.NewFeed(0, feedBytes), view: m.View(), term: 1}
}

// NewFromView returns a Node whose initial state is view, such as the result of machine.Restore.
func NewFromView(view *machine.View, appliers ...state.Applier) *Node {
	m, pos := machine.New(appliers...), view.Position()
	m.Reset(view)
	return &Node{machine: m, feed: machine.NewFeed(pos.Revision, feedBytes), view: view, term: pos.Term, now: pos.Now}
}

// Advance moves the node's simulated clock forward by d.
func (n *Node) Advance(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.now += state.LeaderTime(d.Milliseconds())
}

// SetTerm sets the raft term for subsequent commands.
func (n *Node) SetTerm(term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.term = term
}

// Now returns the node's simulated time. See Advance.
func (n *Node) Now() state.LeaderTime {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.now
}

// Propose implements state.Proposer by applying p immediately.
func (n *Node) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	if err := ctx.Err(); err != nil {
		return state.Result{}, err
	}
	if err := state.CheckNoUnknownFields(p.Payload); err != nil {
		return state.Result{}, metasrv.ErrInvalidArgument.With("%s: %v", p.Kind, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if needs, current := n.machine.RequiredVersion(p.Kind, p.Payload), n.view.Position().Version; needs > current {
		return state.Result{}, metasrv.ErrClusterVersion.With("%s needs cluster version %d, but the cluster has version %d", p.Kind, needs, current)
	}
	entry := state.Encode(&storagepb.Entry{
		Version:      n.view.Position().Version,
		LeaderTimeMs: uint64(n.now),
		Commands: []*storagepb.Command{{
			Kind: p.Kind, Payload: state.Encode(p.Payload), Id: p.ID, PlannedTerm: p.PlannedTerm,
		}},
	})
	out, err := n.machine.Apply(n.view.Position().Index+1, n.term, entry)
	if err != nil {
		return state.Result{}, err
	}
	n.view = n.machine.View()
	n.feed.Publish(out.Revisions)
	out.EncodeResults()
	return out.Result(0)
}

// View returns the current state.
func (n *Node) View() state.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

// WaitRevision blocks until the state has reached the given revision, and returns that state.
func (n *Node) WaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	for {
		view := n.View()
		if view.Revision() >= revision {
			return view, nil
		}
		if _, err := n.Read(ctx, view.Revision()+1); err != nil {
			return nil, err
		}
	}
}

// Quarantined wraps v so that it appears to be in quarantine, as after a restore.
func Quarantined(v state.View) state.View { return quarantinedView{v} }

type quarantinedView struct{ state.View }

func (v quarantinedView) Get(key string) ([]byte, bool) {
	if key == machine.SystemPrefix+"cluster" {
		cluster := machine.Cluster(v.View)
		cluster.Quarantine = &storagepb.Quarantine{Origin: "a test"}
		return state.Encode(cluster), true
	}
	return v.View.Get(key)
}

// Barrier returns the current state.
func (n *Node) Barrier(ctx context.Context) (state.View, error) { return n.View(), ctx.Err() }

// Read implements state.Feed.
func (n *Node) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	return n.feed.Read(ctx, from)
}

// Remembered implements state.Feed.
func (n *Node) Remembered() (oldest uint64, bytes int) { return n.feed.Remembered() }
