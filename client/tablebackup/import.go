package tablebackup

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// messageBytes is the size of the data in one request.
const messageBytes = 256 << 10

// replicaImport is one replica of a new table, with the region of the backup that fills it.
type replicaImport struct {
	node    client.Endpoint
	request *datanodepb.CreateReplicaRequest
	source  *datanodepb.RegionBackup
	// created is nil until the replica is complete.
	created *metasrvpb.CreatedReplica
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
	for _, i := range imports {
		totalBytes += sizeOf(i.source)
		if i.created != nil {
			doneBytes += sizeOf(i.source)
			continue
		}
		tasks = append(tasks, func(ctx context.Context, w *watchdog) error { return j.importReplica(ctx, w, i) })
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

func (j *restoreJob) importReplica(ctx context.Context, w *watchdog, i *replicaImport) error {
	route := i.request.GetRoute()
	return j.callNode(metasrv.RegionID(route.GetRegionId()), i.node, func(node datanodepb.BackupClient) error {
		stream, err := node.Import(ctx)
		if err != nil {
			return err
		}
		err = w.watch(func() error {
			return stream.Send(&datanodepb.ImportRequest{Replica: i.request, Info: i.source.GetInfo()})
		})
		var resp *datanodepb.ImportResponse
		for resp.GetCreated() == nil {
			if err != nil && !errors.Is(err, io.EOF) { // after io.EOF, the next response has the datanode's error
				return err
			}
			resp, err = receive(w, stream)
			if errors.Is(err, io.EOF) {
				return metasrv.ErrInternal.With("the import has ended without a replica")
			}
			if resp.GetWantsData() {
				err = j.sendSnapshot(ctx, w, stream, i.source)
			}
		}
		i.created = &metasrvpb.CreatedReplica{
			RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(), NodeId: route.GetNodeId(), Incarnation: resp.GetCreated().GetIncarnation(),
		}
		j.meter.complete()
		return nil
	})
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
