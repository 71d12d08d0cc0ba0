package statehash

import (
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Starts has the StartHash requests that wait for region leaders. It is safe for concurrent use.
// The zero value is empty.
type Starts struct {
	mu     sync.Mutex
	lastID uint64
	calls  []*startCall
}

type startCall struct {
	node    metasrv.NodeID
	request *metasrvpb.StartHash
	sent    bool
	result  chan *metasrvpb.StartedHash
}

// Call queues a request, calls wake, and returns the node's response. It returns nil if ctx ends
// first.
func (s *Starts) Call(ctx context.Context, node metasrv.NodeID, region metasrv.RegionID, wake func()) *metasrvpb.StartedHash {
	call := &startCall{node: node, result: make(chan *metasrvpb.StartedHash, 1)}
	s.mu.Lock()
	s.lastID++
	call.request = &metasrvpb.StartHash{StartId: s.lastID, RegionId: uint64(region)}
	s.calls = append(s.calls, call)
	s.mu.Unlock()
	wake()
	select {
	case result := <-call.result:
		return result
	case <-ctx.Done():
		s.remove(node, call.request.StartId)
		return nil
	}
}

// remove deletes a call, and returns it. It returns nil for an unknown call.
func (s *Starts) remove(node metasrv.NodeID, id uint64) *startCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, call := range s.calls {
		if call.node == node && call.request.StartId == id {
			s.calls = slices.Delete(s.calls, i, i+1)
			return call
		}
	}
	return nil
}

// Take returns the requests for a node that were not sent yet.
func (s *Starts) Take(node metasrv.NodeID) (requests []*metasrvpb.StartHash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, call := range s.calls {
		if call.node == node && !call.sent {
			call.sent, requests = true, append(requests, call.request)
		}
	}
	return requests
}

// Finish passes the response of a node to its Call.
func (s *Starts) Finish(node metasrv.NodeID, result *metasrvpb.StartedHash) {
	if call := s.remove(node, result.GetStartId()); call != nil {
		call.result <- result
	}
}
