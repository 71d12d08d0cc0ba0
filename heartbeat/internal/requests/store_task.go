package requests

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// StoreTaskPeriod is the time after which a task is sent again, because a stream may have lost it
// or its result. A node doesn't start a running task over.
const StoreTaskPeriod = 5 * time.Second

// StoreTasks has the tasks that wait for their results.
type StoreTasks struct {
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

// Add queues a task for a process, until remove is called.
func (s *StoreTasks) Add(
	node metasrv.NodeID, process metasrv.Incarnation, task *metasrvpb.StoreTask,
) (results <-chan *metasrvpb.StoreTaskResult, remove func()) {
	call := &storeTaskCall{node: node, incarnation: process, task: task, result: make(chan *metasrvpb.StoreTaskResult, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, call)
	return call.result, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.calls = slices.DeleteFunc(s.calls, func(other *storeTaskCall) bool { return other == call })
	}
}

// Take returns the tasks that are due for a process.
func (s *StoreTasks) Take(process *nodes.Stream) (tasks []*metasrvpb.StoreTask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, call := range s.calls {
		switch {
		case call.node != process.ID:
		case call.incarnation != process.Incarnation: // the new process may use another store
			call.finish(&metasrvpb.StoreTaskResult{Error: "it has restarted"})
		case time.Since(call.sentAt) >= StoreTaskPeriod:
			call.sentAt, tasks = time.Now(), append(tasks, call.task)
		}
	}
	return tasks
}

// Finish passes the results of a process to their calls.
func (s *StoreTasks) Finish(process *nodes.Stream, results []*metasrvpb.StoreTaskResult) {
	for _, result := range results {
		s.mu.Lock()
		for _, call := range s.calls {
			if call.node == process.ID && call.incarnation == process.Incarnation && proto.Equal(call.task, result.GetTask()) {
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
