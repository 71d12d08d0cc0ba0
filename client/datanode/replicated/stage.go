package replicated

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// minSyncToStage is the shortest sync that is worth a further message to each follower.
	minSyncToStage = 500 * time.Microsecond
	// minPacedWritesToStage is the smallest group that is worth it while the processor is busy.
	minPacedWritesToStage = 4
	// maxStagedBytes limits the entries of an offer, so that it fits into the stream of calls.
	maxStagedBytes = 24 << 10
	// offerTimeout is how long a request waits for an offer that it has overtaken.
	offerTimeout = 100 * time.Millisecond
)

var errOfferIsOutdated = errors.New("the offered entries don't follow the log")

// offer is the entries that a leader has sent to a follower before they were durable.
type offer struct {
	id uint64
	// The entries are of epoch, and follow the entry after, up to last.
	epoch, after, last uint64
}

// sentOffers has a leader's unused offer to each node. It is safe for concurrent use.
type sentOffers struct {
	mu     sync.Mutex
	byNode map[uint64]offer
}

func (s *sentOffers) put(node uint64, o offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode == nil {
		s.byNode = map[uint64]offer{}
	}
	s.byNode[node] = o
}

// take removes the offer to a node, and returns its id if it has the entries of request, or 0.
func (s *sentOffers) take(node uint64, request *datanodepb.AppendRequest) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.byNode[node]
	if o.epoch != request.GetRoute().GetLeaderEpoch() || o.after != request.GetPreviousSequence() || o.last != lastSequence(request) {
		return 0
	}
	delete(s.byNode, node)
	return o.id
}

// isWorthStaging reports whether a leader should offer entries to its followers.
func (s *service) isWorthStaging(entries []*datanodepb.Entry) bool {
	if len(entries) < minPacedWritesToStage && s.pacer.IsPacing() {
		return false
	}
	return s.storage.logs.SyncTime() >= minSyncToStage && sizeOf(entries) <= maxStagedBytes
}

// offer sends entries that the leader is about to write after previous. It doesn't wait.
func (r *replica) offer(previous datanode.Position, entries []*datanodepb.Entry) {
	o := offer{id: rand.Uint64() | 1, epoch: previous.Epoch, after: previous.Seq, last: previous.Seq + uint64(len(entries))}
	for _, p := range r.s.node.Offer(r.info.Region, o.last) {
		conn, err := r.s.peers.Get(conns.NodeFromPeer(p.Peer))
		if err != nil {
			continue // CatchUp reports it
		}
		request := &datanodepb.AppendRequest{
			Route: p.Route, PreviousEpoch: previous.Epoch, PreviousSequence: previous.Seq,
			EntriesToStage: entries, StageId: o.id, Build: r.s.build.name,
		}
		if r.s.streams.Notify(conn, request) {
			r.offers.put(p.Peer.GetId(), o)
		}
	}
}

// invoke makes a request. It leaves out the entries if an offer has brought them to the follower.
func (s *sender) invoke(ctx context.Context, request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	resp := &datanodepb.AppendResponse{}
	if id := s.r.offers.take(s.Peer.GetId(), request); id != 0 {
		entries := request.GetEntries()
		request.Entries = nil
		request.StageId = id
		err := s.r.s.streams.Invoke(ctx, s.conn, request, resp)
		request.Entries = entries
		request.StageId = 0
		if err != nil || !resp.GetLacksStagedEntries() {
			return resp, err
		}
	}
	return resp, s.r.s.streams.Invoke(ctx, s.conn, request, resp)
}

// stage keeps an offer for the request that names it, and writes its entries if it may.
func (s *service) stage(ctx context.Context, request *datanodepb.AppendRequest) error {
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return err
	}
	r.keepOffer(request)
	return s.node.Stage(ctx, request.GetRoute(), func(r *replica) error { return r.stageEntries(request) })
}

func (r *replica) stageEntries(request *datanodepb.AppendRequest) error {
	if err := r.admitEntries(request.GetEntriesToStage()); err != nil {
		return err
	}
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	if r.LogEnd() != (datanode.Position{Epoch: request.GetPreviousEpoch(), Seq: request.GetPreviousSequence()}) {
		return errOfferIsOutdated
	}
	if err := r.log.Stage(request.GetEntriesToStage()); err != nil {
		return err
	}
	r.s.metrics.stagedGroups.Inc()
	return nil
}

// Unstage implements datanode.Stager.
func (r *replica) Unstage() error {
	if !r.log.HasStaged() {
		return nil // the installation of a snapshot may hold the lock for long
	}
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	return r.log.Unstage()
}

// restoreEntries gives a request the entries of the offer that it names. It reports whether the
// follower has that offer.
func (s *service) restoreEntries(ctx context.Context, request *datanodepb.AppendRequest) bool {
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return false
	}
	request.Entries = r.takeOffer(ctx, request.GetStageId()).GetEntriesToStage()
	return len(request.GetEntries()) > 0
}

func (r *replica) keepOffer(request *datanodepb.AppendRequest) {
	r.offered.Store(request)
	r.reorder.notify()
}

// expireOffer frees an offer that no request has named since the previous round of the upkeep.
func (r *replica) expireOffer() {
	request := r.offered.Load()
	if request.GetStageId() == r.upkeep.seenOffer {
		r.offered.CompareAndSwap(request, nil)
	}
	r.upkeep.seenOffer = request.GetStageId()
}

// takeOffer removes and returns the offer with the given id. It returns nil if that offer doesn't
// arrive in time.
func (r *replica) takeOffer(ctx context.Context, id uint64) *datanodepb.AppendRequest {
	timer := time.NewTimer(offerTimeout)
	defer timer.Stop()
	for {
		changed := r.reorder.nextChange()
		if request := r.offered.Load(); request.GetStageId() == id {
			r.offered.CompareAndSwap(request, nil)
			return request
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		case <-timer.C:
			return nil
		}
	}
}
