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

// Peers is what a Keeper needs of the member. See member.Member.
type Peers interface {
	AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error)
	ID() string
	Log() *slog.Logger
	Members() []raftfsm.Member
	OtherLeader() *metasrvpb.Member
	Status() raftfsm.Status
}

// Keeper has a member's copy of the load history. Its errors never stop the member.
type Keeper struct {
	// Store has the loads that this member knows.
	Store *history.Store

	member Peers
	dir    string
	// minFreeDisk is --min-free-disk. A save leaves twice as much free.
	minFreeDisk atomic.Uint64
	// loaded is closed when the file has been read.
	loaded chan struct{}
	// saved is the number of the last record in the file, and size is the size of the file.
	saved uint64
	size  int64
}

// New returns a keeper with an empty history. Its other loops wait until Persist runs.
func New(m Peers, minFreeDisk uint64) *Keeper {
	k := &Keeper{Store: history.NewStore(), member: m, loaded: make(chan struct{})}
	k.SetMinFreeDisk(minFreeDisk)
	return k
}

// Follow copies what the metasrv leader records about loads, until ctx ends.
func (k *Keeper) Follow(ctx context.Context) error {
	if !k.awaitLoaded(ctx) {
		return nil
	}
	k.Store.Follow(ctx, func() history.Ask {
		if leader := k.member.OtherLeader(); leader != nil {
			return k.askLoads(leader.GetId())
		}
		return nil
	}, k.member.Log())
	return nil
}

// askLoads returns a function that asks a member for loads.
func (k *Keeper) askLoads(memberID string) history.Ask {
	return func(ctx context.Context, request *peerpb.LoadsRequest) (*peerpb.LoadsResponse, error) {
		response, err := k.member.AskMember(ctx, memberID, &peerpb.Request{Request: &peerpb.Request_Loads{Loads: request}})
		return response.GetLoads(), err
	}
}

// Record records the loads of a term. A member that has just started may become the metasrv leader
// before it has copied the load history, so it asks the other members first.
func (k *Keeper) Record(ctx context.Context, l *history.Loop) {
	if !k.awaitLoaded(ctx) {
		return
	}
	var others []history.Ask
	for _, m := range k.member.Members() {
		if id := m.Record.GetId(); id != k.member.ID() {
			others = append(others, k.askLoads(id))
		}
	}
	k.Store.CatchUp(ctx, others...)
	l.Run(ctx)
}
