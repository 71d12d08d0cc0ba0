package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ReplicaErrors is an error of HeartbeatConfig.OnInstruction that names the failed configurations
// of an OpenSharedRegions. Any other error counts for all of its configurations.
type ReplicaErrors map[metasrv.ReplicaID]error

// Error returns the errors in the order of their replica ids.
func (e ReplicaErrors) Error() string {
	var texts []string
	for _, id := range slices.Sorted(maps.Keys(e)) {
		texts = append(texts, fmt.Sprintf("replica %s: %v", id, e[id]))
	}
	return strings.Join(texts, "; ")
}

// replyToOpenShared queues a reply for each configuration that has failed.
func (w *instructionWorker) replyToOpenShared(open *metasrvpb.OpenSharedRegions, err error) {
	byReplica, partial := errors.AsType[ReplicaErrors](err)
	isNew := false
	for _, config := range open.GetConfigs() {
		if partial {
			err = byReplica[metasrv.ReplicaID(config.GetLeaderReplicaId())]
		}
		if err != nil && w.reply(config.GetRegionId(), config.GetLeaderReplicaId(), err) {
			isNew = true
		}
	}
	if isNew {
		w.task.Beat() // the region has no owner until metasrv gets the reply
	}
}

// heartbeatErrorText returns a text that can't make a heartbeat too large, or impossible to encode.
func heartbeatErrorText(err error) string {
	return strings.ToValidUTF8(fmt.Sprintf("%.1000s", err), "?")
}

// runningStoreTasks tracks the calls of HeartbeatConfig.OnStoreTask.
type runningStoreTasks struct {
	mu sync.Mutex
	// askedBy has the last stream that has asked for each task. That stream gets the result.
	askedBy map[storeTaskKey]*heartbeatStream
}

type storeTaskKey struct {
	task string
	// stream is nil for a task that outlives its stream.
	stream *heartbeatStream
}

// startStoreTasks starts the tasks of response that don't run yet. A purge or a recovery may take
// minutes, so it outlives the stream. A list does not, because it could be outdated for the next
// metasrv leader.
func (s *heartbeatStream) startStoreTasks(response *metasrvpb.HeartbeatResponse) {
	running := &s.task.storeTasks
	running.mu.Lock()
	defer running.mu.Unlock()
	if running.askedBy == nil {
		running.askedBy = map[storeTaskKey]*heartbeatStream{}
	}
	for _, task := range response.GetStoreTasks() {
		ctx, key := s.runCtx, storeTaskKey{task: task.String()}
		if task.GetPurgeTable() == nil && task.GetRecoverRegion() == nil {
			ctx, key.stream = s.stream.Context(), s
		}
		if running.askedBy[key] == nil {
			s.task.sampling.Go(func() {
				running.finish(key, s.task.runStoreTask(ctx, task))
				s.task.Beat()
			})
		}
		running.askedBy[key] = s
	}
}

func (r *runningStoreTasks) finish(key storeTaskKey, result *metasrvpb.StoreTaskResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.askedBy[key]
	s.storeResults = append(s.storeResults, result)
	delete(r.askedBy, key)
}

func (t *HeartbeatTask) runStoreTask(ctx context.Context, task *metasrvpb.StoreTask) *metasrvpb.StoreTaskResult {
	if t.cfg.OnStoreTask == nil {
		return &metasrvpb.StoreTaskResult{Task: task, Error: "this datanode has no shared store"}
	}
	result, err := t.cfg.OnStoreTask(ctx, task)
	if err != nil {
		if ctx.Err() == nil {
			t.logger.Warn("a task on the shared store has failed", "task", task, "error", err)
		}
		return &metasrvpb.StoreTaskResult{Task: task, Error: "failed: " + heartbeatErrorText(err)}
	}
	return &metasrvpb.StoreTaskResult{Task: task, Tables: result.GetTables(), NoDefinitions: result.GetNoDefinitions(), Damage: result.GetDamage()}
}

// addStoreResults adds the finished tasks to request, with at most one page of tables.
func (s *heartbeatStream) addStoreResults(request *metasrvpb.HeartbeatRequest) {
	s.task.storeTasks.mu.Lock()
	defer s.task.storeTasks.mu.Unlock()
	n := slices.IndexFunc(s.storeResults, func(r *metasrvpb.StoreTaskResult) bool { return len(r.GetTables()) > 0 }) + 1
	if n == 0 || n == len(s.storeResults) {
		request.StoreTaskResults, s.storeResults = s.storeResults, nil
		return
	}
	request.StoreTaskResults, s.storeResults = s.storeResults[:n], s.storeResults[n:]
	s.task.Beat()
}
