package tablebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// messageBytes is the size of the data in one request.
	messageBytes = 256 << 10
	// maxStorageFailures is how often a datanode may fail to store one replica.
	maxStorageFailures = 3
)

var errImportFails = errors.New("the datanode keeps failing to store the replica")

// replicaImport is one replica of a new table, with the region of the backup that fills it.
type replicaImport struct {
	node    client.Endpoint
	request *datanodepb.CreateReplicaRequest
	source  *datanodepb.RegionBackup
	// created is nil until the replica is complete.
	created *metasrvpb.CreatedReplica
	// storageFailures counts the attempts that have failed in the datanode's program or on its
	// disk.
	storageFailures int
}

func (j *restoreJob) importsOf(route *client.TableRoute, table *metasrvpb.Table) (imports []*replicaImport) {
	for i, region := range route.Regions {
		for node, request := range j.frontend.CreateReplicaRequests(table, &region) {
			imports = append(imports, &replicaImport{node: node, request: request, source: j.backup.Manifest.GetRegions()[i]})
		}
	}
	return imports
}

// plan returns a task for each replica that is not complete yet.
func (j *restoreJob) plan(ctx context.Context, imports []*replicaImport) (tasks []task) {
	j.followRestarts(ctx, imports)
	var totalBytes, doneBytes uint64
	remaining := map[metasrv.NodeID]*atomic.Int64{}
	for _, i := range imports {
		totalBytes += sizeOf(i.source)
		if i.created != nil {
			doneBytes += sizeOf(i.source)
			continue
		}
		onNode := cmp.Or(remaining[i.node.NodeID], new(atomic.Int64))
		remaining[i.node.NodeID] = onNode
		onNode.Add(int64(i.source.GetInfo().GetStoredBytes()))
		tasks = append(tasks, func(ctx context.Context, w *watchdog) error { return j.runImport(ctx, w, i, onNode) })
	}
	j.meter.plan(len(imports), len(imports)-len(tasks), totalBytes, doneBytes)
	return tasks
}

// followRestarts updates the addresses of the nodes. A node that has restarted must confirm its
// replicas again, which takes no data if it still has them.
func (j *restoreJob) followRestarts(ctx context.Context, imports []*replicaImport) {
	resp, _ := j.metasrv.ListNodes(ctx, &metasrvpb.ListNodesRequest{}) // the imports don't need metasrv
	nodes := map[metasrv.NodeID]*metasrvpb.Node{}
	for _, node := range resp.GetNodes() {
		nodes[metasrv.NodeID(node.GetPeer().GetId())] = node
	}
	for _, i := range imports {
		node := nodes[i.node.NodeID]
		if node == nil {
			continue
		}
		i.node.Addr = node.GetPeer().GetAddr()
		if i.created.GetIncarnation() != node.GetIncarnation() {
			i.created = nil
		}
	}
}

// runImport makes one attempt. remaining has the stored bytes that the replica's node still lacks.
func (j *restoreJob) runImport(ctx context.Context, w *watchdog, i *replicaImport, remaining *atomic.Int64) error {
	route := i.request.GetRoute()
	first := &datanodepb.ImportRequest{Replica: i.request, Info: i.source.GetInfo(), RemainingStoredBytes: uint64(remaining.Load())}
	var created *datanodepb.CreateReplicaResponse
	err := j.callNode(metasrv.RegionID(route.GetRegionId()), i.node, func(node datanodepb.BackupClient) (err error) {
		created, err = j.importReplica(ctx, w, node, first, i.source)
		return err
	})
	if client.Reason(err) == "STORAGE_FAILED" {
		i.storageFailures++
		if i.storageFailures == maxStorageFailures {
			return fmt.Errorf("%w: %w", errImportFails, err)
		}
	}
	if err != nil {
		return err
	}
	i.created = &metasrvpb.CreatedReplica{
		RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(), NodeId: route.GetNodeId(), Incarnation: created.GetIncarnation(),
	}
	remaining.Add(-int64(i.source.GetInfo().GetStoredBytes()))
	j.meter.complete()
	return nil
}

func (j *restoreJob) importReplica(
	ctx context.Context, w *watchdog, node datanodepb.BackupClient, first *datanodepb.ImportRequest, source *datanodepb.RegionBackup,
) (*datanodepb.CreateReplicaResponse, error) {
	stream, err := node.Import(ctx)
	if err != nil {
		return nil, err
	}
	err = w.watch(func() error { return stream.Send(first) })
	for err == nil || errors.Is(err, io.EOF) { // after io.EOF, the next response has the datanode's error
		var resp *datanodepb.ImportResponse
		resp, err = receive(w, stream)
		switch {
		case errors.Is(err, io.EOF):
			return nil, metasrv.ErrInternal.With("the import has ended without a replica")
		case resp.GetCreated() != nil:
			return resp.GetCreated(), nil
		case resp.GetWantsData():
			err = j.sendSnapshot(ctx, w, stream, source)
		case err == nil:
			err = j.meter.count(ctx, 0) // so the caller sees that the restore waits
		}
	}
	return nil, err
}

func (j *restoreJob) sendSnapshot(ctx context.Context, w *watchdog, stream datanodepb.Backup_ImportClient, source *datanodepb.RegionBackup) error {
	for _, part := range source.GetParts() {
		content, err := j.files.getPart(ctx, j.backup.partsFolder(), part)
		if err != nil {
			return err
		}
		for data := range slices.Chunk(content, messageBytes) {
			if err := j.meter.count(ctx, len(data)); err != nil {
				return err
			}
			if err := w.watch(func() error { return stream.Send(&datanodepb.ImportRequest{Data: data}) }); err != nil {
				return err
			}
		}
	}
	return stream.CloseSend()
}
