package regionsim

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// tappedStream is a heartbeat stream between metasrv and the client library of a datanode. It
// records the end of the node's lease, and drops the instructions that the node misses. It also
// corrupts the heartbeats of a node that sends wrong reports.
type tappedStream struct {
	grpc.ClientStream
	n *datanode
	// sent has the time of each request, by its sequence number. c.mu guards it.
	sent map[uint64]time.Time
	// corrupted is like sent, for the pending requests with a wrong value.
	corrupted map[uint64]time.Time
}

// tap is a grpc.StreamClientInterceptor.
func (n *datanode) tap(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, cc, method, opts...)
	if err != nil {
		return nil, err
	}
	// Context ends the transparent retries of gRPC. Such a retry holds a mutex while it waits for a
	// connection, and simulated time stands still while a sender waits for that mutex.
	_ = stream.Context()
	return &tappedStream{stream, n, map[uint64]time.Time{}, map[uint64]time.Time{}}, nil
}

func (s *tappedStream) SendMsg(m any) error {
	req := m.(*metasrvpb.HeartbeatRequest)
	s.n.c.mu.Lock()
	s.sent[req.GetSequence()] = time.Now()
	if req.WallTimeMs != 0 {
		req.WallTimeMs += s.n.clockOffset.Milliseconds()
	}
	if s.n.strip != nil {
		s.n.strip(req)
	}
	if s.n.corrupt != nil && req.GetNodeStat() != nil {
		req = proto.CloneOf(req)
		s.n.corrupt(req)
		s.corrupted[req.GetSequence()] = time.Now()
	}
	s.n.c.mu.Unlock()
	return s.ClientStream.SendMsg(req)
}

func (s *tappedStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	resp := m.(*metasrvpb.HeartbeatResponse)
	s.n.c.mu.Lock()
	defer s.n.c.mu.Unlock()
	if resp.WallTimeMs += s.n.leaderClockOffset.Milliseconds(); resp.GetLeaseMs() > 0 {
		s.n.leased = s.sent[resp.GetSequence()].Add(time.Duration(resp.GetLeaseMs()) * time.Millisecond)
	}
	if at, is := s.corrupted[resp.GetSequence()]; is && at.After(s.n.corruptSince) {
		delete(s.corrupted, resp.GetSequence())
		s.n.corrupted++
	}
	if s.n.misses != nil {
		resp.Payload = slices.DeleteFunc(resp.Payload, func(payload []byte) bool {
			i := &metasrvpb.Instruction{}
			return proto.Unmarshal(payload, i) == nil && s.n.misses(i)
		})
	}
	return nil
}

// These functions are values of datanode.misses.

func allInstructions(*metasrvpb.Instruction) bool { return true }
func demotions(i *metasrvpb.Instruction) bool     { return i.GetDemoteRegion() != nil }
func newReplicas(i *metasrvpb.Instruction) bool   { return i.GetAddLearner() != nil }
