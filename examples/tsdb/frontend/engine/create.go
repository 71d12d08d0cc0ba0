package engine

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// optionPartitionKind is the schema option that records the PARTITION BY keyword, so that SHOW
// CREATE TABLE can distinguish HASH from KEY.
const optionPartitionKind = "partition_kind"

// CreateTable implements sql.TableCreator.
func (d *database) CreateTable(
	ctx *sql.Context, name string, schema sql.PrimaryKeySchema, collation sql.CollationID, comment string,
) error {
	clause, err := decodeCreateTableOptions(comment)
	if err != nil {
		return err
	}
	if collation != column.Collation {
		return notSupported("collation %s is not supported, only %s is", collation.Name(), column.Collation.Name())
	}
	t, err := d.newTable(name, schema, clause)
	if err != nil {
		return err
	}
	err = d.store.CreateTable(ctx, t)
	if err == nil {
		warnOfMinutes(ctx, clause.Comment)
	}
	if errors.Is(err, metasrv.ErrTableExists) {
		if err := d.awaitTableCreation(ctx, name); err != nil {
			return err
		}
		if clause.IfNotExists {
			ctx.Warn(mysql.ERTableExists, "Table '%s' already exists", name)
			return nil
		}
		return sqlError(mysql.ERTableExists, "42S01", "Table '%s' already exists", name)
	}
	return toMySQLError(err)
}

// When another statement is creating the same table, CREATE TABLE polls for that table every
// creationPollInterval, for up to creationTimeout.
const (
	creationTimeout      = 10 * time.Second
	creationPollInterval = 20 * time.Millisecond
)

// awaitTableCreation waits for a concurrent CREATE TABLE of the same name to complete.
func (d *database) awaitTableCreation(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, creationTimeout)
	defer cancel()
	for {
		_, err := d.store.Table(ctx, d.store.Name(d.name, name))
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && !errors.Is(err, metasrv.ErrTableNotFound) {
			return toMySQLError(err)
		}
		select {
		case <-ctx.Done():
			return sqlError(mysql.ERTableExists, "42S01", "Table '%s' is being created by another statement: try again later", name)
		case <-time.After(creationPollInterval):
		}
	}
}

func (d *database) newTable(
	name string, schema sql.PrimaryKeySchema, clause createTableOptions,
) (*cluster.NewTable, error) {
	s, err := tableSchema(schema, clause)
	if err != nil {
		return nil, err
	}
	rule, err := partitionRule(clause.Partition, s, schema.Schema)
	if err != nil {
		return nil, err
	}
	if err := checkOptionSpelling(clause.Comment); err != nil {
		return nil, err
	}
	replicas, err := parseCountOption(clause.Comment, "replicas", replicasOptionPattern)
	if err != nil {
		return nil, err
	}
	minInSync, err := parseCountOption(clause.Comment, "min_in_sync_replicas", minInSyncOptionPattern)
	if err != nil {
		return nil, err
	}
	return &cluster.NewTable{Name: d.store.Name(d.name, name), Schema: s, Rule: rule, Replicas: replicas, MinInSyncReplicas: minInSync}, nil
}

func tableSchema(schema sql.PrimaryKeySchema, clause createTableOptions) (*metasrvpb.TableSchema, error) {
	if n := len(schema.Schema); n > cluster.MaxColumns {
		return nil, sqlError(erTooManyFields, "HY000", "Too many columns: %d, at most %d are allowed", n, cluster.MaxColumns)
	}
	s := &metasrvpb.TableSchema{Options: map[string]string{}}
	for _, c := range schema.Schema {
		col, err := column.FromSQL(c)
		if err != nil {
			return nil, notSupported("%s", err)
		}
		s.Columns = append(s.Columns, col)
	}
	for _, i := range schema.PkOrdinals {
		s.PrimaryKey = append(s.PrimaryKey, schema.Schema[i].Name)
	}
	if clause.Comment != "" {
		s.Options[optionComment] = clause.Comment
	}
	if clause.Partition != nil {
		s.Options[optionPartitionKind] = clause.Partition.Kind
	}
	if clause.Partition != nil {
		storePartitionNames(s.Options, clause.Partition.Names)
	}
	var err error
	s.TimeIndex, err = timeIndexColumnName(s, clause.Comment)
	return s, cmp.Or(err, setChangeableOptions(s, clause.Comment))
}

// partitionRule returns the partition rule for a PARTITION BY clause, or nil if there is none.
func partitionRule(
	c *partitionClause, s *metasrvpb.TableSchema, schema sql.Schema,
) (*metasrvpb.PartitionRule, error) {
	if c == nil {
		return nil, nil
	}
	if c.Refused != "" {
		return nil, notSupported("%s", c.Refused)
	}
	columns := make([]*sql.Column, len(c.Columns))
	names := make([]string, len(c.Columns))
	for i, n := range c.Columns {
		at := slices.IndexFunc(schema, func(c *sql.Column) bool { return strings.EqualFold(c.Name, n) })
		if at < 0 {
			return nil, sqlError(erUnknownPartitionColumn, "HY000", "PARTITION BY: the table has no column '%s'", n)
		}
		columns[i], names[i] = schema[at], schema[at].Name
		if len(s.GetPrimaryKey()) > 0 && !slices.Contains(s.GetPrimaryKey(), names[i]) {
			return nil, sqlError(erKeyLacksPartitionColumn, "HY000",
				"A PRIMARY KEY must include all columns in the table's partitioning function: '%s' is missing", n)
		}
	}
	if c.Kind == kindExpressions {
		return buildExpressionRule(c, s, names, columns)
	}
	rule, err := buildPartitionRule(c, names, columns)
	if err != nil {
		return nil, err
	}
	if _, err := partition.New(rule, s); err != nil {
		return nil, toMySQLError(err)
	}
	return rule, nil
}

func buildPartitionRule(c *partitionClause, names []string, columns []*sql.Column) (*metasrvpb.PartitionRule, error) {
	if c.Kind == "range" || c.Kind == kindRangeLists {
		return buildRangeRule(c, names, columns)
	}
	n := uint64(1)
	if c.Partitions != "" {
		var err error
		if n, err = strconv.ParseUint(c.Partitions, 10, 32); err != nil {
			return nil, sqlError(erTooManyPartitions, "HY000", "PARTITIONS %s: must be 1 to %d",
				c.Partitions, partition.MaxPartitions)
		}
	}
	if n > partition.MaxPartitions {
		return nil, sqlError(erTooManyPartitions, "HY000", "PARTITIONS %d: must be 1 to %d", n, partition.MaxPartitions)
	}
	if n == 0 {
		return nil, sqlError(erNoPartitions, "HY000", "Number of partitions = 0 is not an allowed value")
	}
	if len(c.Bounds) > 0 {
		return nil, notSupported("PARTITION BY %s with named partitions is not supported, use PARTITIONS n",
			strings.ToUpper(c.Kind))
	}
	return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
		Hash: &metasrvpb.HashRule{Columns: names, Partitions: uint32(n)},
	}}, nil
}

func buildRangeRule(c *partitionClause, names []string, columns []*sql.Column) (*metasrvpb.PartitionRule, error) {
	if len(c.Bounds) == 0 {
		return nil, sqlError(erPartitionsMustBeDefined, "HY000",
			"For RANGE partitions each partition must be defined")
	}
	if c.Partitions != "" && c.Partitions != strconv.Itoa(len(c.Bounds)) {
		return nil, sqlError(1484, "HY000", "PARTITIONS %s, but %d partitions are defined", c.Partitions, len(c.Bounds))
	}
	rule := &metasrvpb.RangeRule{Columns: names}
	for i, values := range c.Bounds {
		if len(values) != len(columns) {
			return nil, sqlError(1653, "HY000", "partition %s has %d values for %d columns",
				c.Names[i], len(values), len(columns))
		}
		bound := &metasrvpb.RangeBound{}
		for k, l := range values {
			v, err := parsePartitionBound(l, columns[k])
			if err != nil {
				return nil, sqlError(1654, "HY000", "partition %s: %s", c.Names[i], err)
			}
			bound.Values = append(bound.Values, v)
		}
		rule.Bounds = append(rule.Bounds, bound)
	}
	return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: rule}}, nil
}

// parsePartitionBound converts the partition bound l to a value of column c. It returns an error if
// the conversion would change the value.
func parsePartitionBound(l partitionBoundLiteral, c *sql.Column) (*metasrvpb.Value, error) {
	if l.Max {
		return partition.MaxValue().Proto(), nil
	}
	stored, err := column.FromSQL(c)
	if err != nil {
		return nil, err
	}
	if quoted := !types.IsNumber(c.Type); quoted != l.Quoted {
		return nil, fmt.Errorf("%s is no value of column %s %s", l.Text, c.Name, c.Type)
	}
	var written any = l.Text
	if l.Hex {
		if written, err = hex.DecodeString(l.Text); err != nil {
			return nil, fmt.Errorf("x'%s' has no whole bytes", l.Text)
		}
	}
	v, inRange, err := c.Type.Convert(sql.NewEmptyContext(), written)
	if err != nil {
		return nil, err
	}
	if inRange == sql.OutOfRange {
		return nil, fmt.Errorf("%s is out of the range of column %s %s", l.Text, c.Name, c.Type)
	}
	if types.IsInteger(c.Type) && fmt.Sprint(v) != strings.TrimPrefix(l.Text, "+") {
		return nil, fmt.Errorf("%s is no value of column %s %s", l.Text, c.Name, c.Type)
	}
	e, err := column.Encode(sql.NewEmptyContext(), stored.GetType(), v)
	if err != nil {
		return nil, err
	}
	return column.ToPartitionValue(e).Proto(), nil
}
