package influx

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// These constants define the columns and options of automatically created tables.
const (
	timeColumn            = "ts"
	timeType              = "datetime(6)"
	tagType               = "varchar(255)"
	optionCreatedBy       = "created_by"
	createdByLineProtocol = "line protocol"
)

// When another frontend is creating the same table, a write polls for that table every
// creationPollInterval, for up to creationTimeout.
const (
	creationTimeout      = 10 * time.Second
	creationPollInterval = 20 * time.Millisecond
)

// tableInferenceError means that no valid table definition can be derived from a measurement's
// points.
type tableInferenceError struct{ error }

// Unwrap returns the reason.
func (e *tableInferenceError) Unwrap() error { return e.error }

// getOrCreateTable returns the named table, creating it from the tags and fields of points if
// needed. Creation has no timeout, because it can be slow when one request creates hundreds of
// tables on the same disks.
func (h *Handler) getOrCreateTable(ctx context.Context, name metasrv.TableName, points []point) (*cluster.Table, error) {
	var waitExpired <-chan time.Time // timeout for another frontend's creation of the table
	for {
		t, err := h.store.Table(ctx, name)
		if !errors.Is(err, metasrv.ErrTableNotFound) {
			return t, err
		}
		n, err := h.inferTable(name, points)
		if err != nil {
			return nil, &tableInferenceError{err}
		}
		switch err := h.store.CreateTable(ctx, n); {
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
			return nil, metasrv.ErrNotReady.With("table %s is being created: try again", name)
		case <-time.After(creationPollInterval):
		}
	}
}

// inferTable derives a table definition from points, with a ts column and one column per tag and
// field. The primary key is the tags plus ts. A point that conflicts with earlier points adds no
// columns.
func (h *Handler) inferTable(name metasrv.TableName, points []point) (*cluster.NewTable, error) {
	c := columnCollector{tags: map[string]bool{}, fields: map[string]*metasrvpb.Column{}, names: map[string]string{timeColumn: timeColumn}}
	var first error
	for _, p := range points {
		if err := c.add(p); err != nil && first == nil {
			first = err
		}
	}
	if len(c.fields) == 0 {
		return nil, first
	}
	return h.buildTableDefinition(name, slices.Sorted(maps.Keys(c.tags)), c.fields), nil
}

// columnCollector collects the columns of a new table.
type columnCollector struct {
	tags   map[string]bool
	fields map[string]*metasrvpb.Column
	// names maps each lowercased column name to the letter case in which it was first seen.
	names map[string]string
}

// add adds the columns of a point. If one of them is invalid, it adds none.
func (c *columnCollector) add(p point) error {
	added := 0
	for _, v := range p.values {
		name, known := c.names[strings.ToLower(v.key)]
		if !known {
			added++
			continue
		}
		field := c.fields[name]
		switch {
		case name != v.key || name == timeColumn:
			return fmt.Errorf("%q can't be a column: %q is one", v.key, name)
		case v.isTag != c.tags[name]:
			return fmt.Errorf("%q is a tag and a field", v.key)
		case field != nil && field.GetType() != columnForField(v).GetType():
			return fmt.Errorf("field %q is %s here and %s in a line before", v.key, v.field.Kind(), field.GetNativeType())
		}
	}
	if len(c.names)+added > cluster.MaxColumns {
		return fmt.Errorf("the table would have more than %d columns", cluster.MaxColumns)
	}
	for _, v := range p.values {
		c.names[strings.ToLower(v.key)] = v.key
		if v.isTag {
			c.tags[v.key] = true
		} else {
			c.fields[v.key] = columnForField(v)
		}
	}
	return nil
}

func (h *Handler) buildTableDefinition(
	name metasrv.TableName, tags []string, fields map[string]*metasrvpb.Column,
) *cluster.NewTable {
	s := &metasrvpb.TableSchema{
		Columns: []*metasrvpb.Column{{
			Name: timeColumn, Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP, NativeType: timeType,
		}},
		PrimaryKey: append(slices.Clone(tags), timeColumn),
		TimeIndex:  timeColumn,
		Options:    map[string]string{optionCreatedBy: createdByLineProtocol},
	}
	for _, t := range tags {
		s.Columns = append(s.Columns, &metasrvpb.Column{
			Name: t, Type: metasrvpb.DataType_DATA_TYPE_STRING, NativeType: tagType,
		})
	}
	for _, f := range slices.Sorted(maps.Keys(fields)) {
		s.Columns = append(s.Columns, fields[f])
	}
	n := &cluster.NewTable{Name: name, Schema: s}
	if h.cfg.Partitions > 1 {
		columns := tags
		if len(columns) == 0 {
			columns = []string{timeColumn}
		}
		n.Rule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: columns, Partitions: h.cfg.Partitions},
		}}
	}
	return n
}

func columnForField(v tagOrField) *metasrvpb.Column {
	c := &metasrvpb.Column{Name: v.key, Nullable: true}
	switch v.field.Kind() {
	case lineprotocol.Bool:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_BOOL, "tinyint(1)"
	case lineprotocol.Int:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_INT64, "bigint"
	case lineprotocol.Uint:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_UINT64, "bigint unsigned"
	case lineprotocol.Float:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_FLOAT64, "double"
	default:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_STRING, "text"
	}
	return c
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
