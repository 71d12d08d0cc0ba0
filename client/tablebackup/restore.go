package tablebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// metasrv aborts a restore that was not renewed for creationTimeout.
	creationTimeout = time.Minute
	renewalInterval = 10 * time.Second
	// maxPlacements is how often a restore begins, if datanodes fail.
	maxPlacements = 3
	// maxCommits is how often a commit is tried, if datanodes have restarted since their imports.
	maxCommits = 10
	// startupTime is how long a new cluster may take to raise its version and hear from its
	// datanodes.
	startupTime = 5 * time.Second
)

// RestoreOptions describes the table that a restore makes. Its zero value is valid.
type RestoreOptions struct {
	Options
	// As is the name of the new table. The default is the name in the backup. Its catalog and
	// schema are created if needed.
	As metasrv.TableName
	// Replicas is the number of replicas of each region. The default is that of the backup, or
	// fewer with a warning if the cluster has too few datanodes.
	Replicas uint32
	// Storage is where the datanodes keep the table. The default is that of the backup. Only the
	// backup of a StateMachine can change it.
	Storage metasrvpb.StorageKind
	// SharedStoreID is as in metasrvpb.CreateRequest.
	SharedStoreID uint64
}

// Restore makes a new table from a backup that Find or List has returned. The table appears as a
// whole or not at all. If its name is taken, the error is metasrv.ErrTableExists. If a file is
// damaged or missing, the error is ErrDamaged, and names the file.
func (c *Client) Restore(ctx context.Context, store Store, b Backup, options RestoreOptions) (*metasrvpb.Table, error) {
	if b.Manifest == nil {
		return nil, cmp.Or(b.Err, ErrNoBackup)
	}
	job := &restoreJob{Client: c, files: files{store}, meter: newMeter(options.Options), backup: b, options: options}
	if err := job.files.checkPartsExist(ctx, b); err != nil {
		return nil, err
	}
	request := job.tableRequest()
	for placements := 1; ; placements++ {
		placed, err := job.place(ctx, request)
		if err != nil {
			return nil, errors.Join(job.lastFailure, err)
		}
		table, err := job.fillAndCommit(ctx, placed)
		if err == nil {
			job.warnAboutReplicas(request)
			return table, nil
		}
		failed, isNode := errors.AsType[*nodeError](err)
		isLost := isNode && isTransient(err) && client.Reason(err) == "" // it has sent no error of its own
		if placements == maxPlacements || ctx.Err() != nil || !isLost && !errors.Is(err, metasrv.ErrReplicaNotCreated) {
			return nil, err
		}
		if isLost {
			request.UnreachableNodeIds = append(request.UnreachableNodeIds, uint64(failed.node.NodeID))
		}
		job.lastFailure = err
		options.warn("the restore begins again: %v", err)
	}
}

// restoreJob is a running restore.
type restoreJob struct {
	*Client
	files   files
	meter   *meter
	backup  Backup
	options RestoreOptions
	// lastFailure is why the last placement was given up, or nil.
	lastFailure error
}

// tableRequest describes the new table.
func (j *restoreJob) tableRequest() *metasrvpb.CreateRequest {
	manifest := j.backup.Manifest
	table := manifest.GetTable()
	request := &metasrvpb.CreateRequest{
		TableName: nameToProto(cmp.Or(j.options.As, j.backup.Table)), TableInfo: table.GetTableSchema(), Schema: table.GetSchema(),
		Replicas: cmp.Or(j.options.Replicas, manifest.GetReplicas()), UncleanFailover: manifest.GetUncleanFailover(),
		Storage: j.options.Storage, SharedStoreId: j.options.SharedStoreID, CreationTimeoutMs: uint64(creationTimeout.Milliseconds()),
	}
	if table.GetPartitionRule().GetRule() != nil {
		request.PartitionRule = table.GetPartitionRule()
	}
	for _, region := range manifest.GetRegions() {
		if region.GetPartition() != nil {
			request.Partitions = append(request.Partitions, region.GetPartition())
		}
	}
	wasShared := table.GetSharedStoreId() != 0
	if request.GetStorage() == metasrvpb.StorageKind_STORAGE_KIND_UNSPECIFIED && wasShared {
		request.Storage = metasrvpb.StorageKind_STORAGE_KIND_SHARED
	}
	if request.GetStorage() == metasrvpb.StorageKind_STORAGE_KIND_SHARED {
		request.Replicas = max(1, j.options.Replicas)
		request.UncleanFailover = false
	} else if wasShared {
		request.Replicas = j.options.Replicas // one replica on a disk would not be the same protection
	}
	return request
}

// place has metasrv reserve the table. It lowers request.Replicas if it may and must.
func (j *restoreJob) place(ctx context.Context, request *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	source := fmt.Sprintf("backup %s of table %s in %s", j.backup.ID, j.backup.Table, j.files.store)
	var hasSchema, isWaiting bool
	for began := time.Now(); ; {
		if request.GetStorage() != metasrvpb.StorageKind_STORAGE_KIND_SHARED {
			request.MinInSyncReplicas = minInSyncFor(j.backup.Manifest.GetMinInSyncReplicas(), request.GetReplicas())
		}
		placed, err := j.metasrv.TableBackups().BeginRestore(ctx, &metasrvpb.BeginTableRestoreRequest{Table: proto.CloneOf(request), Source: source})
		switch {
		case !hasSchema && (errors.Is(err, metasrv.ErrCatalogNotFound) || errors.Is(err, metasrv.ErrSchemaNotFound)):
			hasSchema = true
			if err := j.createSchema(ctx, request.GetTableName()); err != nil {
				return nil, err
			}
		case mayBeStarting(err) && j.mayAwaitStartup():
			if !sleep.For(ctx, maxPause/4) {
				return nil, context.Cause(ctx)
			}
		case errors.Is(err, metasrv.ErrTableExists) && time.Since(began) < creationTimeout+renewalInterval && j.isUnfinished(ctx, request):
			if !isWaiting {
				j.options.warn("an unfinished table has the name %s. If its restore was killed, it goes within a minute", nameFromProto(request.GetTableName()))
			}
			isWaiting = true
			if !sleep.For(ctx, maxPause) {
				return nil, context.Cause(ctx)
			}
		case errors.Is(err, metasrv.ErrTooFewDatanodes) && j.options.Replicas == 0 && request.GetReplicas() > 1:
			request.Replicas--
		default:
			return placed, explainOldMetasrv(err)
		}
	}
}

// isUnfinished reports whether no public table has the name in request.
func (j *restoreJob) isUnfinished(ctx context.Context, request *metasrvpb.CreateRequest) bool {
	resp, err := j.metasrv.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: request.GetTableName()})
	return errors.Is(err, metasrv.ErrTableNotFound) || resp.GetTable().GetState() == metasrvpb.TableState_TABLE_STATE_CREATING
}

func minInSyncFor(original, replicas uint32) uint32 {
	if replicas == 0 {
		return original
	}
	return min(original, replicas)
}

// mayAwaitStartup is true for startupTime from its first call. The restores of many tables share
// that time, until the cluster has been ready for a while.
func (c *Client) mayAwaitStartup() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastNotReady) > creationTimeout {
		c.firstNotReady = time.Now()
	}
	c.lastNotReady = time.Now()
	return time.Since(c.firstNotReady) < startupTime
}

func mayBeStarting(err error) bool {
	starting := []error{metasrv.ErrNoLiveDatanode, metasrv.ErrTooFewDatanodes, metasrv.ErrClusterVersion, metasrv.ErrNodeLacksAbility}
	return slices.ContainsFunc(starting, func(target error) bool { return errors.Is(err, target) })
}

func (j *restoreJob) createSchema(ctx context.Context, name *metasrvpb.TableName) error {
	catalog := j.metasrv.Catalog()
	if _, err := catalog.CreateCatalog(ctx, &metasrvpb.CreateCatalogRequest{CatalogName: name.GetCatalogName(), IfNotExists: true}); err != nil {
		return err
	}
	_, err := catalog.CreateSchema(ctx, &metasrvpb.CreateSchemaRequest{CatalogName: name.GetCatalogName(), SchemaName: name.GetSchemaName(), IfNotExists: true})
	return err
}

// warnAboutReplicas says if the table is less protected than its original.
func (j *restoreJob) warnAboutReplicas(request *metasrvpb.CreateRequest) {
	if request.GetStorage() == metasrvpb.StorageKind_STORAGE_KIND_SHARED {
		return
	}
	name := nameFromProto(request.GetTableName()).String()
	if original := j.backup.Manifest.GetReplicas(); j.options.Replicas == 0 && request.GetReplicas() != 0 && request.GetReplicas() < original {
		j.options.warn("table %s has %s instead of %d, because there are too few datanodes. With more of them, run: metactl table set-replicas %s",
			name, plural.Count(request.GetReplicas(), "replica"), original, shell.Args([]string{name, fmt.Sprint(original)}))
	}
	if original := j.backup.Manifest.GetMinInSyncReplicas(); request.GetMinInSyncReplicas() < original {
		j.options.warn("a write to table %s needs %s instead of %d. With more replicas, run: metactl table alter %s",
			name, plural.Count(request.GetMinInSyncReplicas(), "in-sync replica"), original, shell.Arg(name, fmt.Sprint("--min-in-sync-replicas ", original)))
	}
}

// fillAndCommit imports all replicas of a placed table and commits it, or else aborts it.
func (j *restoreJob) fillAndCommit(ctx context.Context, placed *metasrvpb.RouteResponse) (*metasrvpb.Table, error) {
	if len(placed.GetTableRoutes()) != 1 {
		return nil, metasrv.ErrInternal.With("the placement has %d routes", len(placed.GetTableRoutes()))
	}
	plan := placed.GetTableRoutes()[0]
	running, stop := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		stop(j.renew(running, plan))
	}()
	table, err := j.importAndCommit(running, plan, placed.GetPeers())
	stop(nil)
	<-renewed
	if err != nil {
		return j.abort(ctx, plan, err)
	}
	return table, nil
}

// renew keeps metasrv from aborting the creation. It returns an error if that has ended.
func (j *restoreJob) renew(ctx context.Context, plan *metasrvpb.TableRoute) error {
	request := &metasrvpb.RenewTableRestoreRequest{TableId: plan.GetTable().GetId(), CreationToken: plan.GetCreationToken()}
	for sleep.For(ctx, renewalInterval) {
		_, err := j.metasrv.TableBackups().RenewRestore(ctx, request)
		if errors.Is(err, metasrv.ErrCreationEnded) || errors.Is(err, metasrv.ErrTableNotFound) {
			return err
		}
	}
	return nil
}

func (j *restoreJob) importAndCommit(ctx context.Context, plan *metasrvpb.TableRoute, peers []*metasrvpb.Peer) (*metasrvpb.Table, error) {
	route, err := client.NewTableRoute(plan, peers)
	if err != nil {
		return nil, err
	}
	if regions := j.backup.Manifest.GetRegions(); len(route.Regions) != len(regions) {
		return nil, metasrv.ErrInternal.With("the new table has %d regions, but the backup has %d", len(route.Regions), len(regions))
	}
	imports := j.importsOf(route, plan.GetTable())
	for attempt := 1; ; attempt++ {
		if err := runRounds(ctx, j.options.Options, func(ctx context.Context) ([]task, error) { return j.plan(ctx, imports), nil }); err != nil {
			return nil, err
		}
		table, err := j.commit(ctx, plan, imports)
		if !errors.Is(err, metasrv.ErrReplicaNotCreated) || attempt == maxCommits {
			return table, err
		}
	}
}

func (j *restoreJob) commit(ctx context.Context, plan *metasrvpb.TableRoute, imports []*replicaImport) (table *metasrvpb.Table, err error) {
	commit := &metasrvpb.CommitTableRequest{TableId: plan.GetTable().GetId(), CreationToken: plan.GetCreationToken()}
	for _, i := range imports {
		commit.Replicas = append(commit.Replicas, i.created)
	}
	err = runRounds(ctx, j.options.Options, func(ctx context.Context) ([]task, error) { // it outlasts a short outage
		resp, err := j.metasrv.Catalog().CommitTable(ctx, commit)
		table = resp.GetTable()
		return nil, err
	})
	return table, err
}

// abort ends a creation, and returns cause. If the commit has succeeded after all, it returns the
// table.
func (j *restoreJob) abort(ctx context.Context, plan *metasrvpb.TableRoute, cause error) (*metasrvpb.Table, error) {
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	id := plan.GetTable().GetId()
	_, err := j.metasrv.Catalog().AbortTable(ctx, &metasrvpb.AbortTableRequest{TableId: id, CreationToken: plan.GetCreationToken(), Reason: shorten(cause)})
	if !errors.Is(err, metasrv.ErrCreationEnded) {
		return nil, cause // without renewals, metasrv aborts it anyway
	}
	resp, err := j.metasrv.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableId: id})
	if err == nil && resp.GetTable().GetState() == metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return resp.GetTable(), nil
	}
	return nil, cause
}
