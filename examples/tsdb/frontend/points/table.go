package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These constants define the columns and options of automatically created tables.
const (
	timeColumn      = "ts"
	timeType        = "datetime(6)"
	tagType         = "varchar(255)"
	textFieldType   = "text"
	optionCreatedBy = "created_by"
)

// When another frontend is creating the same table, a write polls for that table every
// creationPollInterval, for up to creationTimeout.
const (
	creationTimeout      = 10 * time.Second
	creationPollInterval = 20 * time.Millisecond
)

// getOrCreateTable returns the table with the name of n, and creates it if needed. Creation has no
// timeout, because it can be slow when one request creates hundreds of tables on the same disks.
func (w Writer) getOrCreateTable(ctx context.Context, n *cluster.NewTable, policy string) (*cluster.Table, error) {
	var waitExpired <-chan time.Time // timeout for another frontend's creation of the table
	for {
		t, err := w.Store.Table(ctx, n.Name)
		if !errors.Is(err, metasrv.ErrTableNotFound) {
			return t, err
		}
		switch err := w.createTable(ctx, n, policy); {
		case err == nil:
			continue
		case !errors.Is(err, metasrv.ErrTableExists):
			return nil, err
		}
		if waitExpired == nil {
			waitExpired = time.After(creationTimeout)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-waitExpired:
			return nil, metasrv.ErrNotReady.With("table %s is being created: try again", n.Name)
		case <-time.After(creationPollInterval):
		}
	}
}

// createTable creates a table that merges points, and records their retention policy. During an
// upgrade, it may create a plain table.
func (w Writer) createTable(ctx context.Context, plain *cluster.NewTable, policy string) error {
	merging := *plain
	merging.Schema = proto.CloneOf(plain.Schema)
	cluster.SetMergeMode(merging.Schema, cluster.MergeLastNonNull)
	if !w.Replace {
		merging.Schema.Options[collision.OptionPolicy] = policy
	}
	// A metasrv leader of an earlier release refuses the version as an invalid argument.
	if err := w.Store.CreateTable(ctx, &merging); !isRefusal(err) || errors.Is(err, metasrv.ErrQuotaExceeded) {
		return err
	}
	return w.Store.CreateTable(ctx, plain)
}

func (w Writer) changeTable(ctx context.Context, t *cluster.Table, changes []*metasrvpb.TableChange) (*cluster.Table, error) {
	changer, ok := w.Store.(cluster.TableChanger)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return changer.ChangeTable(ctx, t, changes...)
}

// inferTable defines a table with ts and the collected columns. The primary key is the tags and ts.
func (w Writer) inferTable(name metasrv.TableName, c *columnCollector) *cluster.NewTable {
	s := &metasrvpb.TableSchema{
		Columns:   []*metasrvpb.Column{{Name: timeColumn, Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP, NativeType: timeType}},
		TimeIndex: timeColumn,
		Options:   map[string]string{optionCreatedBy: w.CreatedBy},
	}
	tagColumns, fields := c.columns()
	var tags []string
	for _, tag := range tagColumns {
		tags = append(tags, tag.GetName())
	}
	s.Columns, s.PrimaryKey = slices.Concat(s.GetColumns(), tagColumns, fields), append(slices.Clone(tags), timeColumn)
	n := &cluster.NewTable{Name: name, Schema: s}
	if w.Partitions > 1 {
		columns := tags
		if len(columns) == 0 {
			columns = []string{timeColumn}
		}
		n.Rule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: columns, Partitions: w.Partitions},
		}}
	}
	return n
}

// findTimeColumn returns the index of t's column that stores the points' timestamps.
func findTimeColumn(t *cluster.Table) (int, error) {
	names := []string{t.Schema.GetTimeIndex(), timeColumn, "time"}
	for _, n := range names {
		if c, i := t.Column(n); i >= 0 && c.GetType() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			return i, nil
		}
	}
	return 0, fmt.Errorf("table %s has no column for the time of points: create it with COMMENT 'time_index=…'",
		t.Name.Table)
}
