package productioncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/production"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxProcedures limits the tables that get replicas at a time. Each has up to 32 parts, and
	// repairs need their share of the 1,000 procedures that may run.
	maxProcedures = 8
	pollInterval  = 200 * time.Millisecond
	// stallTimeout is how long all procedures may copy nothing, before the wait ends.
	stallTimeout     = 30 * time.Second
	progressInterval = 10 * time.Second
)

// replicaJob adds replicas to tables, with a bounded number of procedures.
type replicaJob struct {
	*cluster
	// running has the last known state of the procedures that have not ended, by table.
	running  map[metasrv.TableName]*metasrvpb.Procedure
	finished int
	failures tableFailures
	// activeAt is when a procedure last began, copied or ended.
	activeAt, printedAt time.Time
}

// addReplicas gives all tables their advised replicas, and waits until these are in sync.
func (c *cluster) addReplicas(ctx context.Context) error {
	inventory, err := c.source.Inventory(ctx)
	if err != nil {
		return err
	}
	j := &replicaJob{cluster: c, running: map[metasrv.TableName]*metasrvpb.Procedure{}, activeAt: time.Now(), printedAt: time.Now()}
	if err := j.adoptRunning(ctx); err != nil {
		return err
	}
	adopted := maps.Clone(j.running)
	err = c.source.EachTable(ctx, inventory, func(t *metasrvpb.TableProtection) error {
		if inventory.ReplicasToSet(t) == 0 || adopted[production.NameOf(t)] != nil {
			return nil
		}
		if err := j.awaitAtMost(ctx, maxProcedures-1); err != nil {
			return err
		}
		return j.start(ctx, inventory, t)
	})
	if err == nil {
		err = j.awaitAtMost(ctx, 0)
	}
	return cmp.Or(err, j.failures.err())
}

// adoptRunning counts the procedures of an interrupted run as the job's own.
func (j *replicaJob) adoptRunning(ctx context.Context) error {
	list, err := ctl.Call(ctx, j.env, j.api.ListProcedures, &metasrvpb.ListProceduresRequest{})
	for _, p := range list.GetProcedures() {
		if p.GetKind() == metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS {
			j.running[production.NameOf(p)] = p
		}
	}
	return err
}

// start reads the table again, because it may have waited for hours. Somebody may have renamed it
// meanwhile, or given it more replicas, which the procedure would remove.
func (j *replicaJob) start(ctx context.Context, inventory *production.Inventory, listed *metasrvpb.TableProtection) error {
	t, err := j.source.Refresh(ctx, listed)
	if t == nil || inventory.ReplicasToSet(t) == 0 {
		return err
	}
	set := &metasrvpb.SetTableReplicas{TableName: t.GetTableName(), Replicas: inventory.ReplicasToSet(t)}
	resp, err := ctl.Call(ctx, j.env, j.api.StartProcedure, &metasrvpb.StartProcedureRequest{
		Reason: "metactl production apply", Procedure: &metasrvpb.StartProcedureRequest_SetTableReplicas{SetTableReplicas: set},
	})
	if err != nil {
		return j.failures.add(production.NameOf(t), err)
	}
	j.running[production.NameOf(t)] = resp.GetProcedure()
	j.activeAt = time.Now()
	return nil
}

// awaitAtMost waits until at most n procedures run. It outlasts an election of the metasrv leader.
func (j *replicaJob) awaitAtMost(ctx context.Context, n int) error {
	for len(j.running) > n {
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
		err := j.poll(ctx)
		if len(j.running) > n && time.Since(j.activeAt) > stallTimeout {
			return cmp.Or(err, j.stallError())
		}
		if time.Since(j.printedAt) >= progressInterval {
			j.printedAt = time.Now()
			j.env.Err.Printf("waiting: %s done, %d under way\n", plural.Count(j.finished, "table"), len(j.running))
		}
	}
	return nil
}

func (j *replicaJob) poll(ctx context.Context) error {
	for table, last := range j.running {
		resp, err := ctl.Call(ctx, j.env, j.api.GetProcedure, &metasrvpb.GetProcedureRequest{ProcedureId: last.GetProcedureId()})
		// Only the last procedures that have ended are known. The next check shows the outcome.
		if err != nil && !errors.Is(err, metasrv.ErrProcedureNotFound) {
			return err
		}
		switch p := resp.GetProcedure(); p.GetState() {
		case metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING, metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK:
			j.running[table] = p
			if err := j.noteActivity(ctx, last, p); err != nil {
				return err
			}
			continue
		case metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED, metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
			if p.GetTableName() != nil { // or else the table was dropped
				j.failures.record(table, fmt.Errorf("procedure %d was rolled back: %s", p.GetProcedureId(), p.GetError()))
			}
		default:
			j.finished++
		}
		delete(j.running, table)
		j.activeAt = time.Now()
	}
	return nil
}

// noteActivity moves activeAt if the procedure has advanced since last, or has a running part.
func (j *replicaJob) noteActivity(ctx context.Context, last, p *metasrvpb.Procedure) error {
	if p.GetProgressPermille() > last.GetProgressPermille() {
		j.activeAt = time.Now()
	}
	if time.Since(j.activeAt) < stallTimeout/2 {
		return nil
	}
	parts, err := ctl.Call(ctx, j.env, j.api.ListProcedures, &metasrvpb.ListProceduresRequest{ParentId: p.GetProcedureId()})
	if len(parts.GetProcedures()) > 0 {
		j.activeAt = time.Now()
	}
	return err
}

func (j *replicaJob) stallError() error {
	oldest := slices.MinFunc(slices.Collect(maps.Values(j.running)), func(a, b *metasrvpb.Procedure) int {
		return cmp.Compare(a.GetProcedureId(), b.GetProcedureId())
	})
	return fmt.Errorf("no replica was copied for %s. Procedure %d for table %s goes on, and waits for %s. See: metactl procedure get %d",
		stallTimeout, oldest.GetProcedureId(), production.NameOf(oldest), oldest.GetWaitingFor(), oldest.GetProcedureId())
}
