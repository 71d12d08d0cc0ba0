package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// CreateTableBenchmark benchmarks table creation: Router.Create and Catalog.CommitTable. It
// simulates the datanodes, so it refuses a cluster with real datanodes.
type CreateTableBenchmark struct {
	// Nodes is the number of simulated datanodes.
	Nodes int
	// FirstNodeID is the id of the first simulated datanode. 0 means MinNodeID.
	FirstNodeID uint64
	// Regions is the number of regions of a table, and Replicas the number of replicas of a region.
	Regions, Replicas uint32

	// prefix is the table name prefix that is unique to this run.
	prefix   string
	names    loadgen.KeyGenerator
	template *loadgen.RequestTemplate
	nodes    *simulatedNodes
	// onCreated, if not nil, is called for each created table. It must not keep its arguments.
	onCreated func(name []byte, c *createdTable) error
}

// prepare validates the settings, and builds the request template. regionsFlag names the flag that
// sets Regions.
func (t *CreateTableBenchmark) prepare(namePrefix, regionsFlag string) error {
	t.FirstNodeID = cmp.Or(t.FirstNodeID, MinNodeID)
	switch {
	case t.Nodes < 1:
		return optionErrorf("--nodes needs the number of datanodes to simulate, for example --nodes 10")
	case t.Replicas < 1:
		return optionErrorf("--replicas must be at least 1")
	case t.Nodes < int(t.Replicas):
		return optionErrorf("--nodes is %d; each of the --replicas %d of a region needs a node of its own", t.Nodes, t.Replicas)
	case t.Regions < 1 || t.Regions > partition.MaxPartitions:
		return optionErrorf("%s is %d; a table has 1 to %d regions", regionsFlag, t.Regions, partition.MaxPartitions)
	case t.FirstNodeID < MinNodeID || t.FirstNodeID > math.MaxUint32:
		return optionErrorf("--first-node-id is %d; it must be from %d to %d", t.FirstNodeID, MinNodeID, uint32(math.MaxUint32))
	}
	t.prefix = namePrefix + strconv.FormatInt(time.Now().UnixMilli(), 36) + "_"
	return t.buildTemplate()
}

func (t *CreateTableBenchmark) buildWorkload(o *Options) (workload, error) {
	if err := t.prepare("t", "--regions"); err != nil {
		return workload{}, err
	}
	return workload{
		writeNotice: t.describeWrites(o),
		setUp:       t.setUpCluster,
		newClientOp: t.newClientOp,
		clean:       func(ctx context.Context, c *client.Client) ([]string, error) { return t.dropTables(ctx, c, o) },
		itemUnit:    "regions", itemsPerOp: float64(t.Regions),
		settings: map[string]any{"nodes": t.Nodes, "regions": t.Regions, "replicas": t.Replicas},
	}, nil
}

func (t *CreateTableBenchmark) describeWrites(o *Options) string {
	end := "and drops them afterwards"
	if o.Keep {
		end = "and keeps them"
	}
	return fmt.Sprintf("Registers %d simulated datanodes, from id %d on, which stay registered. Creates tables %s.%s.%s… on them, %s.",
		t.Nodes, t.FirstNodeID, catalogName, SchemaName, t.prefix, end)
}

func (t *CreateTableBenchmark) setUpCluster(ctx context.Context, c *client.Client) error {
	if err := awaitNoOtherDatanodes(ctx, c, t.FirstNodeID, t.Nodes); err != nil {
		return err
	}
	_, err := c.Catalog().CreateSchema(ctx, &metasrvpb.CreateSchemaRequest{CatalogName: catalogName, SchemaName: SchemaName})
	if err != nil && !errors.Is(err, metasrv.ErrSchemaExists) {
		return err
	}
	t.nodes, err = startNodes(ctx, c, t.FirstNodeID, t.Nodes)
	return err
}

// request returns a request that creates a table.
func (t *CreateTableBenchmark) request(name string) *metasrvpb.CreateRequest {
	return &metasrvpb.CreateRequest{
		TableName: &metasrvpb.TableName{CatalogName: catalogName, SchemaName: SchemaName, TableName: name},
		Schema: &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{
				{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING},
				{Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP},
				{Name: "value", Type: metasrvpb.DataType_DATA_TYPE_FLOAT64, Nullable: true},
			},
			PrimaryKey: []string{"host", "ts"},
			TimeIndex:  "ts",
		},
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: t.Regions},
		}},
		Replicas: t.Replicas,
	}
}

// buildTemplate builds the CreateRequest template, in which only the table name varies.
func (t *CreateTableBenchmark) buildTemplate() error {
	t.names = loadgen.NewKeyGenerator(t.prefix, 0)
	first := t.names.Append(nil, 0)
	encoded, err := proto.Marshal(t.request(string(first)))
	if err != nil {
		return err
	}
	t.template, err = loadgen.NewRequestTemplate(encoded, first)
	return err
}

func (t *CreateTableBenchmark) newClientOp(l *connPool, client int) loadgen.Op {
	var name []byte
	var created createdTable
	creating, committing := loadgen.Response{Keep: true}, loadgen.Response{}
	return func(_ context.Context, n uint64) error {
		name = t.names.Append(name[:0], n)
		if err := l.call(client, metasrvpb.Router_Create_FullMethodName, t.template.Fill(name), &creating); err != nil {
			return err
		}
		if err := created.decode(creating.Bytes); err != nil {
			return err
		}
		commit, err := created.encodeCommit(t.nodes.incarnation)
		if err != nil {
			return err
		}
		if err := l.call(client, metasrvpb.Catalog_CommitTable_FullMethodName, commit, &committing); err != nil || t.onCreated == nil {
			return err
		}
		return t.onCreated(name, &created)
	}
}

// describeCreated describes all that the run has created.
func (t *CreateTableBenchmark) describeCreated() []string {
	return []string{t.nodes.describeRegistrations(), fmt.Sprintf("tables %s.%s.%s…", catalogName, SchemaName, t.prefix)}
}

// dropTables drops the tables of this run. It also drops the schema if there are no other tables in
// it.
func (t *CreateTableBenchmark) dropTables(ctx context.Context, c *client.Client, o *Options) ([]string, error) {
	if t.nodes == nil {
		return nil, nil // setup failed, so no tables exist
	}
	defer t.nodes.stopHeartbeats()
	if o.Keep {
		return t.describeCreated(), nil
	}
	resp, err := c.ListTables(ctx, &metasrvpb.ListTablesRequest{CatalogName: catalogName, SchemaName: SchemaName})
	if err != nil {
		return t.describeCreated(), err
	}
	g, dropping := errgroup.WithContext(ctx)
	g.SetLimit(64)
	others := false
	for _, table := range resp.GetTables() {
		if !strings.HasPrefix(table.GetTableName().GetTableName(), t.prefix) {
			others = true
			continue
		}
		g.Go(func() error {
			_, err := c.Router().Delete(dropping, &metasrvpb.DeleteRequest{TableName: table.GetTableName(), Purge: true})
			if errors.Is(err, metasrv.ErrTableNotFound) {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return t.describeCreated(), err
	}
	if err := t.awaitDrops(ctx, c); err != nil {
		return t.describeCreated(), err
	}
	left := []string{t.nodes.describeRegistrations()}
	if others {
		return left, nil
	}
	_, err = c.Catalog().DropSchema(ctx, &metasrvpb.DropSchemaRequest{CatalogName: catalogName, SchemaName: SchemaName})
	if err != nil {
		// Interrupted table creations keep the schema non-empty until metasrv aborts them. So
		// report the schema as left behind, rather than failing.
		left = append(left, fmt.Sprintf("schema %s.%s", catalogName, SchemaName))
	}
	return left, nil
}

// awaitDrops waits until the dropped tables of this run are gone. If the simulated nodes stopped
// earlier, the tables would stay in the state DROPPING.
func (t *CreateTableBenchmark) awaitDrops(ctx context.Context, c *client.Client) error {
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		resp, err := c.ListTables(ctx, &metasrvpb.ListTablesRequest{CatalogName: catalogName, SchemaName: SchemaName, AllStates: true})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(resp.GetTables(), func(table *metasrvpb.Table) bool {
			return table.GetState() == metasrvpb.TableState_TABLE_STATE_DROPPING && strings.HasPrefix(table.GetTableName().GetTableName(), t.prefix)
		}) {
			return nil
		}
		if !sleep.For(ctx, pause) {
			return fmt.Errorf("wait for dropped tables: %w", ctx.Err())
		}
	}
}
