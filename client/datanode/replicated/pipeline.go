package replicated

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// These limit the writes that are logged while earlier writes of their region are in flight, for
// one region and for the node.
const maxRegionPipelineBytes, maxNodePipelineBytes = batchBytes, 32 << 20

// nodePipelineBytes returns the node's limit. It is a small part of the log, because uncommitted
// entries can't be released.
func (c *Config) nodePipelineBytes() int64 {
	if c.MaxLogBytes == 0 {
		return maxNodePipelineBytes
	}
	return min(maxNodePipelineBytes, c.MaxLogBytes/8)
}

var errBatchNotStored = errors.New("the follower has not stored the batch")

// SendBatch implements datanode.Pipeliner.
func (r *replica) SendBatch(ctx context.Context, b datanode.Batch) (*datanode.Ack, error) {
	conn, err := r.s.peers.Get(conns.NodeFromPeer(b.Peer))
	if err != nil {
		return nil, err
	}
	s := sender{r: r, conn: conn, Progress: b.Progress, known: r.followers.get(b.Peer.GetId())}
	for after := b.After; ; {
		resp, err := s.sendEntries(ctx, after, b.Last)
		if err != nil {
			return nil, err
		}
		stored := resp.GetAck().GetLogSequence()
		switch {
		case resp.GetAck() != nil && stored >= b.Last:
			return resp.GetAck(), nil
		case stored <= after:
			return nil, errBatchNotStored
		}
		after = stored // the batch is larger than a request
	}
}

// window tracks the groups that a region leader has logged and not applied. It is safe for
// concurrent use.
type window struct {
	mu sync.Mutex
	// ids has the write ids of the entries that follow entry after, up to end. idSet has them too.
	after uint64
	end   datanode.Position
	ids   []string
	idSet map[string]struct{}
	// bytes is the memory that the groups have reserved.
	bytes int
}

// start returns the entry after which w has all ids of a log that ends at end.
func (w *window) start(end datanode.Position) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end != end {
		return end.Seq
	}
	return w.after
}

// has reports whether an entry in w has the id of a write.
func (w *window) has(write *queuedWrite) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, found := w.idSet[string(write.GetWriteId())]
	return found
}

// add records entries that have moved the end of the log from previous to end.
func (w *window) add(previous, end datanode.Position, entries []*datanodepb.Entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end != previous || w.idSet == nil {
		w.after = previous.Seq
		w.ids = nil
		w.idSet = make(map[string]struct{}, len(entries))
	}
	for _, e := range entries {
		id := string(e.GetWriteId())
		w.ids = append(w.ids, id)
		w.idSet[id] = struct{}{}
	}
	w.end = end
}

// close makes the next group wait until the log is applied.
func (w *window) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.end = datanode.Position{}
}

// trim forgets the entries up to applied.
func (w *window) trim(applied uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.ids) > 0 && w.after < applied {
		delete(w.idSet, w.ids[0])
		w.ids = w.ids[1:]
		w.after++
	}
	if len(w.ids) == 0 { // an idle region keeps no memory
		w.ids = nil
		w.idSet = nil
	}
}

// reserve takes bytes from the memory budgets of the region and of the node, and reports whether
// both had them.
func (w *window) reserve(node *semaphore.Weighted, bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes+bytes > maxRegionPipelineBytes || !node.TryAcquire(int64(bytes)) {
		return false
	}
	w.bytes += bytes
	return true
}

// release returns reserved bytes.
func (w *window) release(node *semaphore.Weighted, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bytes -= bytes
	node.Release(int64(bytes))
}
