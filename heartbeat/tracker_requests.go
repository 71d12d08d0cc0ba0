package heartbeat

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/requests"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SampleKeys returns a sample of the keys that a region is asked for during watch, or of its stored
// keys if watch is 0. The first call asks the node. Calls return nil until the node has responded,
// and then the same sample until ForgetKeySamples. The values in it are not validated.
func (t *Tracker) SampleKeys(node metasrv.NodeID, region metasrv.RegionID, columns []string, watch time.Duration, now time.Time) *metasrvpb.KeySample {
	request := &metasrvpb.SampleKeys{RegionId: uint64(region), Columns: columns, DurationMs: uint64(watch.Milliseconds()), Limit: requests.KeysPerSample}
	result, isNew := t.keySamples.Poll(node, request, now)
	if isNew {
		t.wakeStream(node)
	}
	return result
}

// ForgetKeySamples discards the samples of a region.
func (t *Tracker) ForgetKeySamples(region metasrv.RegionID) {
	t.keySamples.Forget(region)
}

// RunStoreTask has a datanode execute task on its shared store. It waits as long as that process
// runs and reaches the store, because a task may take any time.
func (t *Tracker) RunStoreTask(ctx context.Context, node NodeStatus, task *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error) {
	results, remove := t.storeTasks.Add(node.ID, metasrv.Incarnation(node.Record.GetIncarnation()), task)
	defer remove()
	for {
		t.wakeStream(node.ID)
		select {
		case result := <-results:
			if result.Error != "" {
				return nil, fmt.Errorf("node %d: %s", node.ID, nodehealth.Printable(result.Error))
			}
			return result, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(requests.StoreTaskPeriod):
		}
		if t.HasFailed(node.ID, time.Now()) || t.suspects.Verdict().Of(nodehealth.Party{Node: node.ID}).BlocksRequests() {
			return nil, fmt.Errorf("node %d has failed, or doesn't reach the store", node.ID)
		}
	}
}
