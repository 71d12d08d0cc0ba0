package productioncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/production"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// minimumStallTimeout is how long the cluster's minimum may reach no further table.
const minimumStallTimeout = 10 * time.Second

// tableFailures counts the tables that could not be changed, and keeps the first cause.
type tableFailures struct {
	count int
	first error
}

// add records the error of a change to a table. It returns the error if it would recur for all
// tables. A table that is gone needs no change.
func (f *tableFailures) add(table metasrv.TableName, err error) error {
	if err == nil || errors.Is(err, metasrv.ErrTableNotFound) {
		return nil
	}
	if _, refused := errors.AsType[*metasrv.Error](err); !refused || errors.Is(err, metasrv.ErrPermissionDenied) || errors.Is(err, metasrv.ErrUnauthenticated) {
		return err
	}
	f.record(table, err)
	return nil
}

func (f *tableFailures) record(table metasrv.TableName, err error) {
	f.count++
	f.first = cmp.Or(f.first, fmt.Errorf("%s: %w", table, err))
}

func (f *tableFailures) err() error {
	if f.count == 0 {
		return nil
	}
	return fmt.Errorf("%s could not be changed, such as %w", plural.Count(f.count, "table"), f.first)
}

// awaitDefaultMinimum waits while the cluster's minimum reaches further tables. The report names
// the tables that it has not reached.
func (c *cluster) awaitDefaultMinimum(ctx context.Context) error {
	var fewest uint64
	var progressAt time.Time
	return await.Poll(ctx, 0, func() (string, error) {
		summary, err := c.source.Summary(ctx)
		left := summary.GetDefaultMinimumOfOne().GetTotal()
		if progressAt.IsZero() || left < fewest {
			fewest = left
			progressAt = time.Now()
		}
		if left == 0 || time.Since(progressAt) > minimumStallTimeout {
			return "", err
		}
		return "the tables get the new minimum", nil
	}, func(pending string) { c.env.Err.Printf("waiting: %s\n", pending) })
}

// resetMinimums lets the tables with a minimum of 1 follow the cluster's minimum, if that is safe.
func (c *cluster) resetMinimums(ctx context.Context) error {
	inventory, err := c.source.Inventory(ctx)
	if err != nil {
		return err
	}
	var failures tableFailures
	err = c.source.EachTable(ctx, inventory, func(t *metasrvpb.TableProtection) error {
		if !inventory.NeedsDefaultMinimum(t) {
			return nil
		}
		_, err := ctl.Call(ctx, c.env, metasrvpb.NewCatalogClient(c.source.Cluster).ChangeTable, &metasrvpb.ChangeTableRequest{
			TableName: t.GetTableName(), TableId: t.GetTableId(),
			Changes: []*metasrvpb.TableChange{{Change: &metasrvpb.TableChange_MinInSyncReplicas{}}},
		})
		return failures.add(production.NameOf(t), err)
	})
	return cmp.Or(err, failures.err())
}
