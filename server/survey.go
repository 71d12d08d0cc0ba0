package server

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// waitingSurveys is the number of calls of one method that may wait. They count as requests in
	// flight, so they must stay far below that limit.
	waitingSurveys = 512
	// streamsAtOnce is the number of backups, and of debug bundles, that a member sends at a time.
	// A slow reader keeps its place, so there are more places than for other surveys.
	streamsAtOnce = 8
)

// surveysAtOnce returns the number of calls of one method that run at a time. More calls than
// processors would take more memory, and would not end sooner.
func surveysAtOnce() int { return max(2, runtime.GOMAXPROCS(0)) }

// surveys limits the calls that look at a large part of the state, such as all nodes or all
// regions. Each of them can take megabytes, although its request and its answer are small. Each
// method has its own queue, so that many lists don't delay "metactl status".
type surveys struct {
	// queues has a *surveyQueue for each method.
	queues sync.Map
}

type surveyQueue struct {
	// running has one element for each call that runs.
	running chan struct{}
	waiting atomic.Int32
}

// enter waits until fewer than most calls of the method run. It returns ErrOverloaded if too many
// others wait. Without an error, the caller must call leave, and may do so more than once.
func (s *surveys) enter(ctx context.Context, method string, most int) (leave func(), err error) {
	known, ok := s.queues.Load(method)
	if !ok {
		known, _ = s.queues.LoadOrStore(method, &surveyQueue{running: make(chan struct{}, most)})
	}
	q := known.(*surveyQueue)
	defer q.waiting.Add(-1)
	if q.waiting.Add(1) > waitingSurveys {
		return nil, metasrv.ErrOverloaded.With("%d other calls of this method wait already: try again later", waitingSurveys)
	}
	select {
	case q.running <- struct{}{}:
		return sync.OnceFunc(func() { <-q.running }), nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// enterSurvey waits for a place among the calls of the method that ctx belongs to.
func (s *services) enterSurvey(ctx context.Context, most int) (leave func(), err error) {
	method, _ := grpc.Method(ctx)
	return s.surveys.enter(ctx, method, most)
}

// survey is like readHeard, but it also waits for a place. Without an error, the caller must call
// leave.
func (s *services) survey(ctx context.Context, h *metasrvpb.RequestHeader) (view reading, leave func(), err error) {
	if view, err = s.readHeard(ctx, h); err == nil {
		leave, err = s.surveyAfter(ctx, &view)
	}
	return view, leave, err
}

// surveyAfter waits for a place after a read, so a slow read holds no place. It replaces the view
// by the present one, because an old view keeps old pages in memory while the call waits.
func (s *services) surveyAfter(ctx context.Context, view *reading) (leave func(), err error) {
	view.View = nil
	if leave, err = s.enterSurvey(ctx, surveysAtOnce()); err != nil {
		return nil, err
	}
	if view.ageKnown {
		view.age, view.ageKnown = s.node.Age()
	}
	view.View = s.node.View()
	return leave, nil
}
