package heartbeat

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// storeTaskPeriod is the time after which a task is sent again, because a stream may have lost it
// or its result. A node doesn't start a running task over.
const storeTaskPeriod = 5 * time.Second

// storeTasks has the StoreTasks that wait for their results.
type storeTasks struct {
	mu    sync.Mutex
	calls []*storeTaskCall
}

type storeTaskCall struct {
	node        metasrv.NodeID
	incarnation metasrv.Incarnation
	task        *metasrvpb.StoreTask
	sentAt      time.Time
	result      chan *metasrvpb.StoreTaskResult
}

// RunStoreTask has a datanode execute task on its shared store. It waits as long as that process
// runs and reaches the store, because a task may take any time.
func (t *Tracker) RunStoreTask(ctx context.Context, node NodeStatus, task *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
	call := &storeTaskCall{
		node: node.ID, incarnation: metasrv.Incarnation(node.Record.GetIncarnation()), task: task, result: make(chan *metasrvpb.StoreTaskResult, 1),
	}
	defer t.storeTasks.add(call)()
	for {
		t.wakeStream(node.ID)
		select {
		case result := <-call.result:
			if result.Error != "" {
				return nil, fmt.Errorf("node %d: %s", node.ID, nodehealth.Printable(result.Error))
			}
			return result, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(storeTaskPeriod):
		}
		if t.HasFailed(node.ID, time.Now()) || t.suspects.Verdict().Of(nodehealth.Party{Node: node.ID}).BlocksRequests() {
			return nil, fmt.Errorf("node %d has failed, or doesn't reach the store", node.ID)
		}
	}
}

func (s *storeTasks) add(call *storeTaskCall) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, call)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = slices.DeleteFunc(s.calls, func(other *storeTaskCall) bool { return other == call })
	}
}

// take returns the tasks that are due for a process.
func (s *storeTasks) take(process *stream) (tasks []*metasrvpb.StoreTask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, call := range s.calls {
		switch {
		case call.node != process.id:
		case call.incarnation != process.incarnation: // the new process may use another store
			call.finish(&metasrvpb.StoreTaskResult{Error: "it has restarted"})
		case time.Since(call.sentAt) >= storeTaskPeriod:
			call.sentAt, tasks = time.Now(), append(tasks, call.task)
		}
	}
	return tasks
}

// finish passes the results of a process to their calls.
func (s *storeTasks) finish(process *stream, results []*metasrvpb.StoreTaskResult) {
	for _, result := range results {
		s.mu.Lock()
		for _, call := range s.calls {
			if call.node == process.id && call.incarnation == process.incarnation && proto.Equal(call.task, result.GetTask()) {
				call.finish(result)
			}
		}
		s.mu.Unlock()
	}
}

func (c *storeTaskCall) finish(result *metasrvpb.StoreTaskResult) {
	select {
	case c.result <- result:
	default: // an earlier result is waiting
	}
}
