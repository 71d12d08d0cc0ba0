package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// changeWithinLimit changes the table of r, and returns its new route. metasrv allows more columns
// than MaxColumns, with which the table would be unavailable. So a change applies only to the
// schema whose columns were counted, and is repeated if another one came first.
func (c *Cluster) changeWithinLimit(ctx context.Context, t *Table, r *client.TableRoute, changes []*metasrvpb.TableChange) (*client.TableRoute, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	name, id := r.Name, uint64(r.ID)
	for attempt := 1; ; attempt++ {
		lost := lostColumns(t, r) // their names may mean other columns by now
		if slices.ContainsFunc(changes, func(c *metasrvpb.TableChange) bool {
			return lost[c.GetDropColumn().GetName()] || lost[c.GetRenameColumn().GetName()]
		}) || isOutdatedClaim(t.Schema, r.Schema, changes) {
			return nil, tableChangedError(t)
		}
		if n := columnCountAfter(r.Schema, changes); n > max(MaxColumns, len(r.Schema.GetColumns())) {
			return nil, metasrv.InvalidArgument("table", "would have %d columns, at most %d are allowed", n, MaxColumns)
		}
		resp, err := c.catalog.ChangeTable(ctx, &metasrvpb.ChangeTableRequest{
			TableName: tableNameProto(name), TableId: id, ExpectedSchemaVersion: r.SchemaVersion, Changes: changes,
		})
		c.routes.Invalidate(name, 0) // a refusal may also show that the route is outdated
		if warn, ok := ctx.Value(warnKey{}).(func(string)); ok {
			for _, text := range resp.GetWarnings() {
				warn(text)
			}
		}
		if err == nil {
			name.Table = resp.GetTable().GetTableName().GetTableName()
			return c.routes.Fresh(ctx, name)
		}
		if !errors.Is(err, metasrv.ErrSchemaVersionChanged) || sleepBeforeRetry(ctx, attempt) != nil {
			return nil, err
		}
		if r, err = c.routes.Fresh(ctx, name); err != nil {
			return nil, err
		}
	}
}

// columnCountAfter returns the number of columns that s has if changes succeed.
func columnCountAfter(s *metasrvpb.TableSchema, changes []*metasrvpb.TableChange) int {
	names := map[string]bool{}
	for _, c := range s.GetColumns() {
		names[c.GetName()] = true
	}
	for _, change := range changes {
		switch {
		case change.GetAddColumn() != nil:
			names[change.GetAddColumn().GetColumn().GetName()] = true
		case change.GetDropColumn() != nil:
			delete(names, change.GetDropColumn().GetName())
		case change.GetRenameColumn() != nil:
			delete(names, change.GetRenameColumn().GetName())
			names[change.GetRenameColumn().GetNewName()] = true
		}
	}
	return len(names)
}
