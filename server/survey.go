package server

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// surveysAtOnce is the number of calls of one method that survey the cluster at a time. A survey
// only computes, so more of them would not end sooner.
const surveysAtOnce = 2

// surveys limits the calls that look at all nodes, procedures or regions. With 10,000 nodes, each
// of them takes megabytes before it has a single entry. Each method has its own queue, so that
// many lists don't delay "metactl status".
type surveys struct {
	// places has a channel for each method, with one element for each call that runs.
	places sync.Map
}

// enter waits until a call of the method may run. The caller must call leave, and may do so more
// than once.
func (s *surveys) enter(ctx context.Context, method string) (leave func(), err error) {
	known, ok := s.places.Load(method)
	if !ok {
		known, _ = s.places.LoadOrStore(method, make(chan struct{}, surveysAtOnce))
	}
	places := known.(chan struct{}) //nolint:forcetypeassert // the map has only channels
	select {
	case places <- struct{}{}:
		return sync.OnceFunc(func() { <-places }), nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// survey is like readHeard, for a call that surveys the cluster. The caller must call leave, unless
// there is an error. The call waits for its place after the read, so that a read that waits for
// other members keeps nobody from an answer.
func (s *services) survey(ctx context.Context, h *metasrvpb.RequestHeader) (view reading, leave func(), err error) {
	if view, err = s.readHeard(ctx, h); err != nil {
		return view, nil, err
	}
	method, _ := grpc.Method(ctx)
	leave, err = s.surveys.enter(ctx, method)
	return view, leave, err
}
