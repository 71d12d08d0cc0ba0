package replicated

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// A leader of release 0.4.0 doesn't call Admit. Its Append waits in its place for up to
	// legacyPatience, and the place is then kept for legacyHoldTime.
	legacyPatience, legacyHoldTime = time.Minute, 5 * time.Second
)

var errStillReceiving = metasrv.ErrNotReady.With("the replica is still receiving another snapshot")

// intake is what a replica knows about the snapshots that it receives.
type intake struct {
	mu sync.Mutex
	// users share the replica's place in the queue, which leave gives up.
	users int
	leave func()
	// endLegacyHold ends the use by an Append of release 0.4.0. It may be nil.
	endLegacyHold func()
	// turnedAway is true if the last Install has found no place.
	turnedAway bool
	copyTrouble
	// receiving is true during a snapshot.
	receiving atomic.Bool
	// loadingSince is when the last part was handed to the storage, until that asks for more.
	loadingSince atomic.Pointer[time.Time]
}

// copyRank orders the copies of a node: regions that refuse writes, then those with the fewest
// in-sync replicas. Among equals, a procedure's learner goes first.
func (r *replica) copyRank() int {
	config := r.s.node.State(r.info.Region).Config
	inSync := 0
	isRepair := false
	for _, c := range config.GetReplicas() {
		if c.GetInSync() && !c.GetEligible() {
			inSync++
		}
		isRepair = isRepair || c.GetLearner()
	}
	if inSync < int(config.GetMinInSyncReplicas()) {
		inSync = 0
	}
	if isRepair {
		return 2 * inSync
	}
	return 2*inSync + 1
}

// refreshCopies keeps the order of the queue and its limit current, until the node stops.
func (s *service) refreshCopies() {
	for sleep.For(s.stopped, maintenanceInterval) {
		s.copies.Refresh()
	}
}

// enqueue waits until the node's queue lets a copy of the replica run.
func (r *replica) enqueue(ctx context.Context, kind copyqueue.Kind, bytes int64, patience time.Duration) (release func(), err error) {
	ctx, cancel := r.whileServing(ctx)
	defer cancel()
	return r.s.copies.Acquire(ctx, copyqueue.Copy{Kind: kind, Replica: r.info.ID, Bytes: bytes, Rank: r.copyRank}, patience)
}

// whileServing returns a context that also ends with the replica, and when the node stops.
func (r *replica) whileServing(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	forgetReplica := context.AfterFunc(r.ctx, cancel)
	forgetNode := context.AfterFunc(r.s.stopped, cancel)
	return ctx, func() {
		forgetReplica()
		forgetNode()
		cancel()
	}
}

// admitSnapshot returns when the replica may receive a snapshot of about that size, or of its own
// size if bytes is 0. The calls for one snapshot share a place in the queue.
func (r *replica) admitSnapshot(ctx context.Context, bytes int64, patience time.Duration) (release func(), err error) {
	in := &r.intake
	if in.receiving.Load() {
		return nil, errStillReceiving
	}
	release = sync.OnceFunc(in.release)
	if in.join(nil) {
		return release, nil
	}
	if bytes == 0 {
		bytes = r.backend.snapshotBytes()
	}
	if err := r.checkSnapshotMayBegin(bytes, 0); err != nil {
		return nil, err
	}
	leave, err := r.enqueue(ctx, copyqueue.Incoming, bytes, patience)
	if err != nil {
		return nil, err
	}
	if err := r.checkSnapshotMayBegin(bytes, r.otherIncomingBytes()); err != nil {
		leave()
		return nil, err
	}
	in.join(leave)
	return release, nil
}

func (r *replica) otherIncomingBytes() (bytes int64) {
	_, running := r.s.copies.Copies()
	for _, c := range running {
		if c.Replica == r.info.ID { // the later ones count this one
			break
		}
		if c.Kind == copyqueue.Incoming {
			bytes += c.Bytes
		}
	}
	return bytes
}

// join adds a user to the replica's place, and reports whether it has one. Unless leave is nil, the
// caller brings a place.
func (in *intake) join(leave func()) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case in.users == 0 && leave == nil:
		return false
	case in.users == 0:
		in.leave = leave
	case leave != nil:
		leave()
	}
	in.users++
	return true
}

// hangs reports whether the storage has kept one part of a snapshot for too long.
func (in *intake) hangs() bool {
	since := in.loadingSince.Load()
	return since != nil && time.Since(*since) > sendTimeout
}

func (in *intake) release() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.users--
	if in.users == 0 {
		in.leave()
	}
}

// Admit holds a place in the queue for a region leader.
func (s *service) Admit(request *datanodepb.AdmitRequest, stream datanodepb.Replication_AdmitServer) error {
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return datanode.ToGRPC(err)
	}
	ctx, cancel := r.whileServing(stream.Context())
	defer cancel()
	bytes := int64(min(request.GetBytes(), math.MaxInt64/4))
	var release func()
	if request.GetIsSnapshot() {
		release, err = r.admitSnapshot(ctx, bytes, copyqueue.Forever)
	} else {
		release, err = r.enqueue(ctx, copyqueue.Entries, bytes, copyqueue.Forever)
	}
	if err != nil {
		return datanode.ToGRPC(err)
	}
	defer release()
	if err := stream.Send(&datanodepb.AdmitResponse{BytesPerSecond: r.intakeLimiter().Limit()}); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// intakeLimiter returns the limit for reading a snapshot. It is nil for a learner, whose leader has
// the limit.
func (r *replica) intakeLimiter() *client.CopyLimiter {
	if r.s.node.State(r.info.Region).Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
		return nil
	}
	return r.s.node.CopyLimiter()
}

// admitInstall takes the place of an Install. It can't wait, because the snapshot is on its way.
func (r *replica) admitInstall(ctx context.Context) (release func(), err error) {
	release, err = r.admitSnapshot(ctx, 0, 0)
	in := &r.intake
	in.mu.Lock()
	in.turnedAway = err != nil
	endHold := in.endLegacyHold
	in.endLegacyHold = nil
	in.mu.Unlock()
	if endHold != nil {
		endHold()
	}
	return release, err
}

// admitLegacyLeader keeps a leader of release 0.4.0 from sending a snapshot that would be turned
// away again.
func (s *service) admitLegacyLeader(ctx context.Context, route *datanode.Route) error {
	r, _ := s.node.Lookup(route) // Follow returns the error
	if r == nil {
		return nil
	}
	in := &r.intake
	in.mu.Lock()
	waits := in.turnedAway && !route.GetAwaited()
	in.mu.Unlock()
	if !waits {
		return nil
	}
	release, err := r.admitSnapshot(ctx, 0, legacyPatience)
	if err != nil {
		return err
	}
	time.AfterFunc(legacyHoldTime, release)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.turnedAway = false
	in.endLegacyHold = release
	return nil
}

// admission is a region leader's place in the queue of a follower.
type admission struct {
	// bytes is what the leader has announced, at began.
	bytes int
	began time.Time
	// response is nil for a follower of release 0.4.0, which has no queue.
	response *datanodepb.AdmitResponse
	end      func()
}

// awaitAdmission waits until the follower lets the leader send a snapshot or entries.
func (s *sender) awaitAdmission(ctx context.Context, bytes int, isSnapshot bool) (*admission, error) {
	ctx, cancel := context.WithCancel(ctx)
	request := &datanodepb.AdmitRequest{Route: s.Route, Bytes: uint64(bytes), IsSnapshot: isSnapshot}
	var response *datanodepb.AdmitResponse
	stream, err := datanodepb.NewReplicationClient(s.conn).Admit(ctx, request)
	if err == nil {
		response, err = stream.Recv()
	}
	if err != nil && status.Code(err) != codes.Unimplemented {
		cancel()
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		return nil, err
	}
	catchUps := &s.r.retention.catchUps
	catchUps.Add(1)
	context.AfterFunc(ctx, func() { catchUps.Add(-1) })
	return &admission{bytes: bytes, began: time.Now(), response: response, end: cancel}, nil
}
