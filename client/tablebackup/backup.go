package tablebackup

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// discardTimeout limits the deletion of a failed backup.
const discardTimeout = 5 * time.Minute

// Backup saves a table to store, while the table takes writes. The backup has every write that was
// acknowledged before the call, and one state of each region. Different regions may be from
// different moments.
//
// Backup goes on through failovers, moves, splits and merges. It fails if it has made no progress
// for two minutes. After an error, the store has nothing that List would return.
func (c *Client) Backup(ctx context.Context, table metasrv.TableName, store Store, options Options) (Backup, error) {
	job := &backupJob{Client: c, files: files{store}, meter: newMeter(options), backup: newBackup(table)}
	begun, err := c.metasrv.TableBackups().BeginBackup(ctx, &metasrvpb.BeginTableBackupRequest{TableName: nameToProto(table), Location: store.String()})
	if err != nil {
		return Backup{}, explainOldMetasrv(err)
	}
	tableID := begun.GetTableRoute().GetTable().GetId()
	err = job.run(ctx, begun, options)

	recording, cancel := forCleanup(ctx)
	defer cancel()
	_, unrecorded := c.metasrv.TableBackups().FinishBackup(recording, &metasrvpb.FinishTableBackupRequest{
		TableName: nameToProto(table), TableId: tableID, BackupId: job.backup.ID, Location: store.String(), SizeBytes: job.backup.Bytes(), Error: shorten(err),
	})
	if err != nil {
		job.discard(ctx)
		return Backup{}, err
	}
	if unrecorded != nil {
		options.warn("the backup is complete, but metasrv has not recorded it: %v", unrecorded)
	}
	return job.backup, nil
}

func explainOldMetasrv(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return metasrv.ErrClusterVersion.With("backups of tables need release 0.5.0 on the members of metasrv")
	}
	return err
}

// backupJob is a running backup.
type backupJob struct {
	*Client
	files  files
	meter  *meter
	backup Backup
	// route has the regions that the backup consists of.
	route *metasrvpb.TableRoute
	peers []*metasrvpb.Peer

	mu sync.Mutex
	// saved has the complete regions, also those that a split or merge has replaced since.
	saved map[metasrv.RegionID]*datanodepb.RegionBackup
}

func (j *backupJob) run(ctx context.Context, begun *metasrvpb.BeginTableBackupResponse, options Options) error {
	incarnation := j.metasrv.ClusterIncarnation()
	if _, err := j.files.list(ctx, j.backup.partsFolder()); err != nil { // before any datanode works
		return err
	}
	if err := j.files.deleteLeftovers(ctx, folderOf(j.backup.Table)); err != nil {
		options.warn("the files of an interrupted backup were not deleted: %v", err)
	}
	j.saved = map[metasrv.RegionID]*datanodepb.RegionBackup{}
	j.route = begun.GetTableRoute()
	j.peers = begun.GetPeers()
	isFirst := true
	err := runRounds(ctx, options, func(ctx context.Context) ([]task, error) {
		if !isFirst {
			if err := j.refreshRoute(ctx, incarnation); err != nil {
				return nil, err
			}
		}
		isFirst = false
		return j.plan()
	})
	if err != nil {
		return err
	}
	manifest := j.describe()
	manifest.ClusterIncarnation = incarnation
	manifest.Rehearsal = begun.GetHeader().GetClusterRehearsal()
	manifest.Replicas = begun.GetReplicas()
	manifest.MinInSyncReplicas = begun.GetMinInSyncReplicas()
	manifest.UncleanFailover = begun.GetUncleanFailover()
	j.backup.Manifest = manifest
	if err := j.checkParts(ctx); err != nil {
		return err
	}
	return j.files.putManifest(ctx, j.backup)
}

// refreshRoute follows the table by its id, so a rename doesn't matter.
func (j *backupJob) refreshRoute(ctx context.Context, incarnation uint64) error {
	resp, err := j.metasrv.Router().Route(ctx, &metasrvpb.RouteRequest{TableIds: []uint64{j.route.GetTable().GetId()}})
	switch {
	case j.metasrv.ClusterIncarnation() != incarnation: // the ids may stand for other rows now
		return metasrv.ErrClusterMismatch.With("metasrv was restored during the backup: start it again")
	case errors.Is(err, metasrv.ErrTableNotFound):
		return metasrv.ErrTableNotFound.With("table %s was dropped during the backup", j.backup.Table)
	case err != nil:
		return err
	case len(resp.GetTableRoutes()) != 1:
		return metasrv.ErrInternal.With("the table has %d routes", len(resp.GetTableRoutes()))
	}
	known := j.route.GetTable().GetSchema()
	j.route = resp.GetTableRoutes()[0]
	if table := j.route.GetTable(); table != nil && table.GetSchema().GetVersion() <= known.GetVersion() {
		table.Schema = known // only BeginBackup leaves out the changes that the datanodes have not got
	}
	j.peers = resp.GetPeers()
	return nil
}

// plan returns a task for each region of the route that is not saved yet.
func (j *backupJob) plan() (tasks []task, err error) {
	route, err := client.NewTableRoute(j.route, j.peers)
	if err != nil {
		return nil, err
	}
	var savedBytes uint64
	for _, region := range route.Regions {
		if saved := j.saved[region.ID]; saved != nil {
			savedBytes += sizeOf(saved)
			continue
		}
		tasks = append(tasks, func(ctx context.Context, w *watchdog) error { return j.saveRegion(ctx, w, &region) })
	}
	j.meter.plan(len(route.Regions), len(route.Regions)-len(tasks), 0, savedBytes)
	return tasks, nil
}

func (j *backupJob) saveRegion(ctx context.Context, w *watchdog, region *client.Region) error {
	if !region.HasLeader() {
		return client.ErrRegionUnavailable.With("region %s has no leader: see metactl region get %s", region.ID, region.ID)
	}
	parts := &partWriter{files: j.files, folder: j.backup.partsFolder(), region: &datanodepb.RegionBackup{RegionId: uint64(region.ID)}}
	err := j.callNode(region.ID, region.Leader, func(node datanodepb.BackupClient) error {
		stream, err := node.Export(ctx, &datanodepb.ExportRequest{Route: j.frontend.RouteTo(region, region.Leader)})
		if err != nil {
			return err
		}
		return j.saveSnapshot(ctx, w, stream, parts)
	})
	if err != nil {
		return err
	}
	j.meter.complete()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.saved[region.ID] = parts.region
	return nil
}

func (j *backupJob) saveSnapshot(ctx context.Context, w *watchdog, stream datanodepb.Backup_ExportClient, parts *partWriter) error {
	for {
		resp, err := receive(w, stream)
		if errors.Is(err, io.EOF) && parts.region.GetInfo() != nil {
			return parts.flush(ctx)
		}
		if errors.Is(err, io.EOF) {
			return metasrv.ErrInternal.With("the export has ended without a snapshot")
		}
		if err != nil {
			return err
		}
		if crc32.Checksum(resp.GetData(), crc32.MakeTable(crc32.Castagnoli)) != resp.GetCrc32C() {
			return metasrv.ErrNotReady.With("a part of the snapshot has arrived with a wrong checksum")
		}
		if resp.GetInfo() != nil {
			parts.region.Info = resp.GetInfo()
		}
		if err := j.meter.count(ctx, len(resp.GetData())); err != nil {
			return err
		}
		if err := parts.write(ctx, resp.GetData()); err != nil {
			return err
		}
	}
}

// describe returns the manifest for the regions of the route, which are all saved.
func (j *backupJob) describe() *datanodepb.BackupManifest {
	table := proto.CloneOf(j.route.GetTable())
	table.TableName = nameToProto(j.backup.Table)
	manifest := &datanodepb.BackupManifest{
		Version: manifestVersion, Id: j.backup.ID, ClusterId: j.metasrv.ClusterID(), Table: table, CompletedAtMs: time.Now().UnixMilli(),
	}
	routes := slices.Clone(j.route.GetRegionRoutes())
	slices.SortStableFunc(routes, func(a, b *metasrvpb.RegionRoute) int {
		return int(a.GetRegion().GetPartitionNumber()) - int(b.GetRegion().GetPartitionNumber())
	})
	for _, route := range routes {
		region := j.saved[metasrv.RegionID(route.GetRegion().GetId())]
		if table.GetPartitionRule().GetRule() == nil {
			region.Partition = route.GetRegion().GetPartition()
		}
		// A state can follow its table to a newer schema, but not to an older one.
		if schema := region.GetInfo().GetSchema(); schema.GetVersion() > table.GetSchema().GetVersion() {
			table.Schema = schema
		}
		region.Info.Schema = nil
		manifest.Regions = append(manifest.Regions, region)
	}
	return manifest
}

// checkParts makes sure that the store lists all parts of the manifest, and deletes those of failed
// attempts.
func (j *backupJob) checkParts(ctx context.Context) error {
	folder := j.backup.partsFolder()
	names, err := j.files.list(ctx, folder)
	if err != nil {
		return err
	}
	unused := map[string]bool{}
	for _, name := range names {
		unused[name] = true
	}
	for _, region := range j.backup.Manifest.GetRegions() {
		for _, part := range region.GetParts() {
			if !unused[part.GetName()] {
				return j.files.errorFor(folder+part.GetName(), errors.New("the file has disappeared during the backup"))
			}
			delete(unused, part.GetName())
		}
	}
	_ = j.files.deleteAll(ctx, folder, slices.Collect(maps.Keys(unused))) // otherwise they go with the backup
	return nil
}

// discard deletes what a failed backup has stored. After an interruption, it has little time. What
// stays is deleted as a leftover.
func (j *backupJob) discard(ctx context.Context) {
	timeout := discardTimeout
	if ctx.Err() != nil {
		timeout = cleanupTimeout
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if ctx.Err() == nil {
		defer context.AfterFunc(ctx, cancel)()
	}
	if j.backup.Manifest != nil { // its request may have failed after it took effect
		_ = Delete(limited, j.files.store, j.backup)
		return
	}
	_ = j.files.deleteFolder(limited, j.backup.partsFolder())
}
