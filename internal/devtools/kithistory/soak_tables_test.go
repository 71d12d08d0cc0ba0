package kithistory

import (
	"context"
	"flag"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	tables "github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var tablesPerStep = flag.Int("tables", 8, "how many tables the soak replaces in one step")

// replaceTables creates new tables, and drops those of its previous call.
func (s *soak) replaceTables() {
	ctx, cancel := context.WithTimeout(s.t.Context(), soakTimeout)
	defer cancel()
	var group errgroup.Group
	for range *tablesPerStep {
		n := s.tables
		s.tables++
		group.Go(func() error { return s.createAndSplit(ctx, fmt.Sprint("table-", n)) })
		if n >= *tablesPerStep {
			group.Go(func() error { return s.drop(ctx, fmt.Sprint("table-", n-*tablesPerStep)) })
		}
	}
	must(s.t, group.Wait())
	must(s.t, s.AwaitInSync(ctx))
}

// createAndSplit creates a table, and checks that a split keeps its one row.
func (s *soak) createAndSplit(ctx context.Context, name string) error {
	table := tables.KeyValueTable(name, 1, kitcluster.Size)
	table.CreationTimeoutMs = uint64(soakTimeout.Milliseconds())
	if err := s.Client.CreateTable(ctx, table); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	if _, err := s.Client.Write(ctx, name, "key", []byte(name)); err != nil {
		return fmt.Errorf("write to %s: %w", name, err)
	}
	// metasrv refuses a split until the replicas have reported, and may roll one back.
	if err := s.Await(ctx, func(ctx context.Context) error { return s.split(ctx, name) }); err != nil {
		return fmt.Errorf("split %s: %w", name, err)
	}
	value, err := s.Client.Read(ctx, name, "key", nil)
	if err == nil && string(value) != name {
		return fmt.Errorf("VIOLATION: after its split, %s has the value %q", name, value)
	}
	return err
}

func (s *soak) split(ctx context.Context, name string) error {
	route, err := client.NewRouteCache(s.Client.Metasrv()).Fresh(ctx, tables.TableName(name))
	if err != nil {
		return err
	}
	procedure, err := s.Client.Metasrv().SplitRegion(ctx, route.Regions[0].ID)
	if err != nil {
		return err
	}
	return s.AwaitProcedure(ctx, procedure.GetProcedureId())
}

func (s *soak) drop(ctx context.Context, name string) error {
	request := &metasrvpb.DeleteRequest{TableName: tables.KeyValueTable(name, 1, kitcluster.Size).GetTableName()}
	_, err := s.Client.Metasrv().Router().Delete(ctx, request)
	return err
}
