package conformance

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// missingTimeout is how long a running process may omit a replica from its reports.
const missingTimeout = 3 * time.Second

var errCut = status.Error(codes.Unavailable, "the check has cut this node off from metasrv")

// relay is the address at which datanodes reach the member. It checks their heartbeats, and injects
// faults into the responses.
type relay struct {
	member *grpc.ClientConn
	fail   func(error)
	// deadAddr is a reserved address without a listener.
	deadAddr string

	mu    sync.Mutex
	links map[uint64]*link
	// shared is Config.Shared. purged has the tables of successful purges.
	shared bool
	purged []uint64
	// storages has the storage_uuid of each data folder, or of each process on shared storage.
	storages         map[string]string
	instructionError string
	// interceptor is the argument of the last call of intercept.
	interceptor func(*metasrvpb.HeartbeatRequest) error
}

// link is what the relay knows about the current process of a node.
type link struct {
	dir                    string
	cut, hidden, slowClock bool
	// changeLease may change or delay each response with a lease. It runs without relay.mu.
	changeLease func(*metasrvpb.HeartbeatResponse)
	// leaseEnd is an upper bound for the end of all leases so far.
	leaseEnd time.Time
	// inject has encoded instructions for the next response.
	inject [][]byte
	// leases counts the requests that got a lease. leasedSequence is the last one with a response.
	leases         int
	leasedSequence uint64
	leaseFree      bool
	storeID        uint64
	streamErr      error
	replicas       map[uint64]*reportedReplica
}

type reportedReplica struct {
	*metasrvpb.RegionStat
	// missingSince is zero while the replica is reported. dropped is true after a real DropRegion.
	missingSince time.Time
	dropped      bool
}

func (c *cluster) startRelay(deadAddr string) {
	c.relay = &relay{
		member:   c.dial(c.memberConfig.GRPCAddr),
		fail:     c.fail,
		shared:   c.Shared,
		deadAddr: deadAddr,
		links:    map[uint64]*link{},
		storages: map[string]string{},
	}
	listener, err := net.Listen("tcp", c.memberConfig.AdvertiseGRPCAddr)
	if err != nil {
		c.must(err)
	}
	s := grpc.NewServer(grpc.UnknownServiceHandler(c.relay.handle), grpc.WaitForHandlers(true),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}))
	var serving sync.WaitGroup
	serving.Go(func() { c.fail(s.Serve(listener)) })
	c.cleanups = append(c.cleanups, serving.Wait, s.Stop)
}

func (r *relay) expectProcess(node uint64, dir string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.links[node] = &link{dir: dir, replicas: map[uint64]*reportedReplica{}}
}

// with calls fn with the link of a node, which is nil for an unknown node.
func (r *relay) with(node uint64, fn func(*link)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn(r.links[node])
}

// intercept calls fn with each later heartbeat, while r.mu is held. fn may change the heartbeat,
// and its error fails the scenario. A nil fn ends the interception.
func (r *relay) intercept(fn func(*metasrvpb.HeartbeatRequest) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.interceptor = fn
}

// dropInSyncChanges is an interceptor that keeps the in-sync sets as they are.
func dropInSyncChanges(request *metasrvpb.HeartbeatRequest) error {
	request.InSyncChanges = nil
	return nil
}

// cutAll cuts all nodes off from metasrv. r.mu is held.
func (r *relay) cutAll() {
	for _, l := range r.links {
		l.cut = true
	}
}

func (r *relay) lastInstructionError() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.instructionError
}

func (r *relay) handle(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); method != metasrvpb.Heartbeat_Heartbeat_FullMethodName {
		pass := func(*emptypb.Empty) error { return nil } // unknown fields are kept
		return forward(r.member, stream, pass, pass)
	}
	var own *link // r.mu guards it
	err := forward(r.member, stream, func(request *metasrvpb.HeartbeatRequest) (err error) {
		r.with(request.GetPeer().GetId(), func(l *link) {
			if own = cmp.Or(own, l); own != nil && own.cut {
				err = errCut
			} else if err = r.checkRequest(own, request); err != nil {
				r.fail(err)
			}
		})
		return err
	}, func(response *metasrvpb.HeartbeatResponse) (err error) {
		var changeLease func(*metasrvpb.HeartbeatResponse)
		r.with(0, func(*link) { changeLease, err = own.changeLease, r.changeResponse(own, response) })
		if changeLease != nil && response.GetLeaseMs() > 0 {
			changeLease(response)
		}
		return err
	})
	r.with(0, func(*link) {
		if own != nil {
			own.streamErr = err
		}
	})
	return err
}

// forward passes a call on to conn. The functions may change each message, or end the call.
func forward[Request, Response any](conn *grpc.ClientConn, from grpc.ServerStream, onRequest func(*Request) error, onResponse func(*Response) error) error {
	method, _ := grpc.MethodFromServerStream(from)
	to, err := conn.NewStream(from.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	// Both goroutines end when the handler has returned.
	ended := make(chan error, 2)
	go func() {
		if err := pump(from.RecvMsg, onRequest, to.SendMsg); !errors.Is(err, io.EOF) {
			ended <- err
		}
		_ = to.CloseSend() // it never fails
	}()
	go func() { ended <- pump(to.RecvMsg, onResponse, from.SendMsg) }()
	if err := <-ended; !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func pump[Message any](receive func(any) error, inspect func(*Message) error, send func(any) error) error {
	for {
		m := new(Message)
		if err := receive(m); err != nil {
			return err
		}
		if err := inspect(m); err != nil {
			return err
		}
		if err := send(m); err != nil {
			return err
		}
	}
}

// checkRequest returns a Violation if a heartbeat breaks a rule. r.mu is held.
func (r *relay) checkRequest(l *link, request *metasrvpb.HeartbeatRequest) error {
	node, info := request.GetPeer().GetId(), request.GetNode()
	if l == nil {
		return Heartbeat.broken("a heartbeat has the peer.id %d, which is not the node's {id}", node)
	}
	if r.interceptor != nil {
		if err := r.interceptor(request); err != nil {
			return err
		}
	}
	if info != nil && !info.GetKeepsLeases() {
		return Heartbeat.broken("node %d doesn't set keeps_leases", node)
	}
	if storage := info.GetStorageUuid(); storage != "" {
		for dir, known := range r.storages {
			if (dir == l.dir) != (known == storage) {
				return Identity.broken("the storage_uuid is %q in %s, and was %q in %s", storage, l.dir, known, dir)
			}
		}
		r.storages[l.dir] = storage
	}
	for _, reply := range request.GetInstructionReplies() {
		r.instructionError = fmt.Sprintf(". The last failed instruction, on node %d: %s", node, reply.GetError())
	}
	l.leaseFree = request.GetLeaseFreeWrites()
	if r.shared {
		return cmp.Or(l.checkReport(node, request), r.checkSharedRequest(l, request))
	}
	return cmp.Or(l.checkReport(node, request), l.checkNoneMissing(node))
}

// checkSharedRequest is the part of checkRequest for shared storage. r.mu is held.
func (r *relay) checkSharedRequest(l *link, request *metasrvpb.HeartbeatRequest) error {
	if info := request.GetNode(); info != nil {
		if l.storeID = info.GetSharedStoreId(); l.storeID == 0 {
			return Store.broken("node %d registers without a shared_store_id", request.GetPeer().GetId())
		}
	}
	for _, result := range request.GetStoreTaskResults() {
		if result.GetError() == "" {
			r.purged = append(r.purged, result.GetTask().GetPurgeTable().GetTableId())
		}
	}
	return nil
}

func (r *relay) purgedTables() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.purged)
}

func (l *link) checkReport(node uint64, request *metasrvpb.HeartbeatRequest) error {
	for id, known := range l.replicas {
		removed := slices.ContainsFunc(request.GetRemovedReplicas(), func(r *metasrvpb.ReplicaRef) bool { return r.GetReplicaId() == id })
		if known.missingSince.IsZero() && (removed || request.GetFullReport()) {
			known.missingSince = time.Now()
		}
	}
	for _, stat := range request.GetRegionStats() {
		known := cmp.Or(l.replicas[stat.GetReplicaId()], &reportedReplica{})
		if stat.GetLeaderEpoch() < known.GetLeaderEpoch() {
			return Epoch.broken("node %d went back from epoch %d to %d", node, known.GetLeaderEpoch(), stat.GetLeaderEpoch())
		}
		l.replicas[stat.GetReplicaId()] = &reportedReplica{RegionStat: stat, dropped: known.dropped}
	}
	return nil
}

func (l *link) checkNoneMissing(node uint64) error {
	for id, known := range l.replicas {
		if !known.dropped && !known.missingSince.IsZero() && time.Since(known.missingSince) > missingTimeout {
			return KeepData.broken("node %d has stopped reporting replica %d of region %s, without a valid DropRegion",
				node, id, metasrv.RegionID(known.GetRegionId()))
		}
	}
	return nil
}

// changeResponse applies the faults of the scenario to a response. r.mu is held.
func (r *relay) changeResponse(l *link, response *metasrvpb.HeartbeatResponse) (err error) {
	if l.cut {
		return errCut
	}
	if mistake := response.GetProtocolError(); mistake != "" {
		r.fail(Heartbeat.broken("%s", mistake))
	}
	if response.GetLeaseMs() > 0 && response.GetSequence() > l.leasedSequence {
		l.leases++
	}
	if l.leasedSequence = response.GetSequence(); response.GetLeaseMs() > 0 && l.slowClock {
		response.LeaseMs *= 100
	}
	if end := time.Now().Add(time.Duration(response.GetLeaseMs()) * time.Millisecond); end.After(l.leaseEnd) {
		l.leaseEnd = end
	}
	for at, payload := range response.GetPayload() {
		i := &metasrvpb.Instruction{}
		if err := proto.Unmarshal(payload, i); err != nil {
			return err
		}
		if known := l.replicas[i.GetDropRegion().GetReplicaId()]; known != nil {
			known.dropped = true
		}
		for _, replica := range cmp.Or(i.GetPromoteRegion().GetConfig(), i.GetCatchUpRegion().GetConfig()).GetReplicas() {
			if r.links[replica.GetPeer().GetId()].hidden {
				replica.Peer.Addr = r.deadAddr
			}
		}
		if response.Payload[at], err = proto.Marshal(i); err != nil {
			return err
		}
	}
	response.Payload, l.inject = append(response.Payload, l.inject...), nil
	return nil
}
