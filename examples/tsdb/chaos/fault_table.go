package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// maxHashRegions is the number of hash partitions that the writers are known to reach.
const maxHashRegions = 8

// rangeFaults change the table "spread", and hashFaults change the other tables.
var (
	rangeFaults = []fault{
		{"table: split range", 3, undisturbed(splitRange)},
		{"table: merge ranges", 3, undisturbed(mergeRanges)},
		{"table: truncate", 1, undisturbed(truncateSpread)},
		{"table: cancel a change", 2, disturbed(cancelChange, splitRange, mergeRanges, truncateSpread)},
		{"table: datanode dies in a change", 1, disturbed(killSourceNode, splitRange, mergeRanges, truncateSpread)},
		{leaderCrashFault + " in a change of a table", 1, disturbed(killMetasrvLeader, splitRange, mergeRanges, truncateSpread)},
	}
	hashFaults = []fault{
		{"table: double regions", 3, undisturbed(doubleRegions)},
		{"table: halve regions", 3, undisturbed(halveRegions)},
		{"table: cancel a change", 1, disturbed(cancelChange, doubleRegions, halveRegions)},
		{"table: datanode dies in a change", 1, disturbed(killSourceNode, doubleRegions, halveRegions)},
	}
)

// tableChange draws a split, a merge or a truncation. The request is nil if none is possible.
type tableChange func(*routeHistory, *rand.Rand) (table string, _ *metasrvpb.StartProcedureRequest)

func splitRange(routes *routeHistory, r *rand.Rand) (string, *metasrvpb.StartProcedureRequest) {
	route := routes.route("spread")
	rule, _ := route.Partitioner() // routeHistory has checked it
	for _, slot := range r.Perm(numSlots - 1) {
		at := partition.Int64(int64(slot + 1))
		below, _ := rule.Find(partition.Int64(int64(slot)))
		if i, _ := rule.Find(at); i == below {
			return "spread", splitRequest(route.Regions[i].ID, at.Proto())
		}
	}
	return "", nil
}

func mergeRanges(routes *routeHistory, r *rand.Rand) (string, *metasrvpb.StartProcedureRequest) {
	regions := routes.route("spread").Regions
	return "spread", mergeRequest(regions[r.IntN(len(regions))].ID)
}

func truncateSpread(*routeHistory, *rand.Rand) (string, *metasrvpb.StartProcedureRequest) {
	return "spread", &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{
		TruncateTable: &metasrvpb.TruncateTable{TableName: tableName("spread")},
	}}
}

func doubleRegions(routes *routeHistory, r *rand.Rand) (string, *metasrvpb.StartProcedureRequest) {
	for _, i := range r.Perm(len(hashTables)) {
		if regions := routes.route(hashTables[i]).Regions; len(regions) < maxHashRegions {
			return hashTables[i], splitRequest(regions[0].ID)
		}
	}
	return "", nil
}

func halveRegions(routes *routeHistory, r *rand.Rand) (string, *metasrvpb.StartProcedureRequest) {
	for _, i := range r.Perm(len(hashTables)) {
		if regions := routes.route(hashTables[i]).Regions; len(regions) > 2 {
			return hashTables[i], mergeRequest(regions[0].ID)
		}
	}
	return "", nil
}

func splitRequest(region metasrv.RegionID, at ...*metasrvpb.Value) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: &metasrvpb.SplitRegion{RegionId: uint64(region), At: at}}}
}

func mergeRequest(region metasrv.RegionID) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MergeRegions{MergeRegions: &metasrvpb.MergeRegions{RegionId: uint64(region)}}}
}

func tableName(table string) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema, TableName: table}
}

// undisturbed returns a fault that makes a change. Only a change that succeeds is counted.
func undisturbed(change tableChange) func(context.Context, *faultInjector, *rand.Rand) string {
	return func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		p, what := f.changeRegions(ctx, r, change)
		if p != nil && p.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
			f.out.Print("  not completed: %s", what)
			return ""
		}
		return what
	}
}

// disturbance hits a running change. It returns a log description, or "" if that was not possible.
type disturbance func(context.Context, *faultInjector, *rand.Rand, *metasrvpb.Procedure) string

// disturbed returns a fault that makes one of the changes, and hits it in a random step.
func disturbed(hit disturbance, changes ...tableChange) func(context.Context, *faultInjector, *rand.Rand) string {
	return func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		step, how := metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE+metasrvpb.ProcedureStep(r.IntN(4)), ""
		p, what := f.changeRegions(ctx, r, changes[r.IntN(len(changes))], func(p *metasrvpb.Procedure) {
			if how == "" && p.GetStep() >= step {
				how, step = hit(ctx, f, r, p), p.GetStep()
			}
		})
		switch {
		case p == nil:
			return what
		case how == "":
			f.out.Print("  not disturbed: %s", what)
			return ""
		}
		return fmt.Sprintf("%s in %s; %s", how, step, what)
	}
}

func cancelChange(ctx context.Context, f *faultInjector, _ *rand.Rand, p *metasrvpb.Procedure) string {
	if f.cancelProcedure(ctx, p) != nil {
		return ""
	}
	return "cancelled"
}

// killSourceNode kills and restarts a datanode of a source. It has replicas of the targets too.
func killSourceNode(ctx context.Context, f *faultInjector, r *rand.Rand, p *metasrvpb.Procedure) string {
	regions := f.snapshotRegions(ctx)
	for _, id := range append(p.GetSourceRegionIds(), p.GetTargetRegionIds()...) {
		if replicas := regions[id].GetReplicas(); len(replicas) > 0 {
			if d := f.cluster.Datanodes[replicas[r.IntN(len(replicas))].GetPeer().GetId()-1]; f.reserveNode(d) {
				return f.killDatanode(ctx, d, killPlan{downtime: randomDuration(r, 0, 5*time.Second)})
			}
		}
	}
	return ""
}

func killMetasrvLeader(ctx context.Context, f *faultInjector, _ *rand.Rand, _ *metasrvpb.Procedure) string {
	if !f.memberFaultMu.TryLock() {
		return ""
	}
	defer f.memberFaultMu.Unlock()
	m := f.cluster.Leader(ctx)
	if m == nil {
		return ""
	}
	m.Kill()
	f.restartMember(m)
	return m.ID + " died"
}

// changeRegions runs a change, and returns its last state and a log description. If the change did
// not start, the state is nil, and only an expected refusal has a description.
func (f *faultInjector) changeRegions(
	ctx context.Context, r *rand.Rand, change tableChange, watch ...func(*metasrvpb.Procedure),
) (p *metasrvpb.Procedure, what string) {
	table, request := change(f.routes, r)
	if request == nil {
		return nil, ""
	}
	if request.GetTruncateTable() != nil && !f.hasOldDatanodes() {
		for _, h := range f.load.spreadHistories {
			end := h.beginTruncation()
			defer func() { end(p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE) }()
		}
		defer f.retry("no truncation is pending", f.cancelTruncations)
	}
	p, err := f.startProcedure(ctx, request)
	// Released frontends would store a retry twice.
	unsafeRetries := f.hasOldFrontends() && request.GetSplitRegion() != nil && table != "latest"
	if refusal := f.checkRefusal(err, f.hasOldDatanodes() || unsafeRetries); err != nil {
		return nil, refusal
	}
	return f.followProcedure(ctx, fmt.Sprintf("procedure %d, %s of %s", p.GetProcedureId(), p.GetKind(), table), 20*time.Second, p, watch...)
}

// cancelTruncations cancels the truncations that may still delete rows. It fails if there was one.
func (f *faultInjector) cancelTruncations(ctx context.Context) error {
	running, err := f.client.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
	for _, p := range running.GetProcedures() {
		if p.GetKind() == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE && p.GetStep() != metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE {
			err = errors.Join(fmt.Errorf("procedure %d runs", p.GetProcedureId()), f.cancelProcedure(ctx, p))
		}
	}
	return err
}

// dropAndUndrop drops a table for a few seconds.
func dropAndUndrop(ctx context.Context, f *faultInjector, r *rand.Rand) string {
	table, away := workloadTables[r.IntN(len(workloadTables))], randomDuration(r, 0, 3*time.Second)
	f.retry(table+" is dropped", func(ctx context.Context) error {
		_, err := f.client.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: tableName(table)})
		if errors.Is(err, metasrv.ErrTableNotFound) {
			return nil
		}
		return err
	})
	loadgen.Sleep(ctx, away)
	f.undrop(table)
	return fmt.Sprintf("%s was dropped for %s", table, away)
}

// undrop brings a table back if it is dropped.
func (f *faultInjector) undrop(table string) {
	f.retry(table+" is undropped", func(ctx context.Context) error {
		_, err := f.client.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: tableName(table)})
		if errors.Is(err, metasrv.ErrTableNotFound) {
			_, err = f.client.Router().Undrop(ctx, &metasrvpb.UndropRequest{TableName: tableName(table)})
		}
		return err
	})
}
