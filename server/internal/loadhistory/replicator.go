package loadhistory

import (
	"context"
	"log/slog"
	"sync/atomic"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/history"
)

// Member is the subset of member.Member that a Replicator uses.
type Member interface {
	AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error)
	ID() string
	Log() *slog.Logger
	Members() []raftfsm.Member
	RemoteLeader() *metasrvpb.Member
	Status() raftfsm.Status
}

// Replicator replicates and persists a member's copy of the load history. Its errors are never
// fatal to the member.
type Replicator struct {
	// Store is this member's in-memory load history.
	Store *history.Store

	member Member
	dir    string
	// minFreeDisk is the value of --min-free-disk. A save aborts if less than twice this space
	// would remain.
	minFreeDisk atomic.Uint64
	// loaded is closed when the file has been read.
	loaded chan struct{}
	// savedSeq is the sequence number of the last saved record. fileSize is the file size in bytes.
	savedSeq uint64
	fileSize int64
}

// New returns a Replicator with an empty history. Replication and recording block until Persist has
// loaded the saved history.
func New(m Member, minFreeDisk uint64) *Replicator {
	k := &Replicator{Store: history.NewStore(), member: m, loaded: make(chan struct{})}
	k.SetMinFreeDisk(minFreeDisk)
	return k
}

// ReplicateFromLeader replicates the load history from the metasrv leader until ctx is done.
func (k *Replicator) ReplicateFromLeader(ctx context.Context) error {
	if !k.awaitLoaded(ctx) {
		return nil
	}
	k.Store.Follow(ctx, func() history.FetchLoadsFunc {
		if leader := k.member.RemoteLeader(); leader != nil {
			return k.historyFetcher(leader.GetId())
		}
		return nil
	}, k.member.Log())
	return nil
}

// historyFetcher returns a function that fetches load history from the given member.
func (k *Replicator) historyFetcher(memberID string) history.FetchLoadsFunc {
	return func(ctx context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		response, err := k.member.AskMember(ctx, memberID, &peerpb.Request{Request: &peerpb.Request_Loads{Loads: request}})
		return response.GetLoads(), err
	}
}

// RunRecorder runs l, the leader's load recording loop. It first fetches missing history from the
// other members, because a newly started member can become leader before it has caught up.
func (k *Replicator) RunRecorder(ctx context.Context, l *history.Loop) {
	if !k.awaitLoaded(ctx) {
		return
	}
	var others []history.FetchLoadsFunc
	for _, m := range k.member.Members() {
		if id := m.Record.GetId(); id != k.member.ID() {
			others = append(others, k.historyFetcher(id))
		}
	}
	k.Store.CatchUp(ctx, others...)
	l.Run(ctx)
}
