package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These are the defaults of Config.
const (
	DefaultTimeout         = 15 * time.Second
	DefaultScanConcurrency = 8
	DefaultAnswerTimeout   = 2 * time.Second
	DefaultRoutePatience   = 3 * time.Second
	DefaultSchemaAge       = 5 * time.Second
)

// Config configures a Cluster. Only Client is required.
type Config struct {
	Client *client.Client
	Logger *slog.Logger
	// Name identifies the frontend in metactl status. The default is the host name.
	Name string
	// Timeout is the time limit for a write, and for opening a region scan, including retries. An
	// earlier context deadline takes precedence. The default is 15 s.
	Timeout time.Duration
	// ScanConcurrency is how many regions one scan reads at the same time. The default is 8.
	ScanConcurrency int
	// AnswerTimeout is how long a scan waits for a replica to accept a query before it abandons the
	// replica. It doesn't limit the streaming of rows. The default is 2 s.
	AnswerTimeout time.Duration
	// ConnectTimeout is how long the creation of a table tries to reach a datanode before it
	// chooses another. The default is 2 s.
	ConnectTimeout time.Duration
	// RoutePatience is how long a scan waits for a current route from metasrv if no replica serves
	// a query. After that, the scan retries with the last known route. The default is 3 s.
	RoutePatience time.Duration
	// Hedge says when a scan also asks another replica.
	Hedge query.HedgeConfig
	// Zone is the zone that ReadZone prefers. It needs Run.
	Zone string
	// SchemaAge is the cache TTL for the schema list and for case-insensitive table name lookups.
	// The default is 5 s.
	SchemaAge time.Duration
	// Security encrypts connections to datanodes. The default is plaintext.
	Security *security.Node
	// Limiter, if not nil, counts the statements that the frontend itself refuses at a limit.
	Limiter *client.TableLimiter
	// WriteMemory gives the bytes that one write may use, which count as 32 MiB to 1 GiB. All
	// writes together may use 64 MiB more. The default is 256 MiB.
	WriteMemory interface{ WriteLimit() int64 }
}

// Cluster reads and writes tables. It is safe for concurrent use. Close it when nothing uses it any
// more.
type Cluster struct {
	cfg     Config
	catalog metasrvpb.CatalogClient
	router  metasrvpb.RouterClient
	routes  *client.RouteCache
	nodes   datanodePool
	// kit creates tables, and reports failing requests to metasrv.
	kit    *frontend.Frontend
	zones  client.Zones
	hedger *query.Hedger
	// admission limits in-flight writes per region. memory limits the total size of buffered
	// writes.
	admission admissionController
	memory    memoryBudget
	schemas   schemaCache
	// readGate and writeGate refuse statements for tables that are at their limits.
	readGate, writeGate throttleGate
	// canonicalNames caches the results of case-insensitive table name lookups.
	canonicalNames canonicalNameCache
	refreshes      routeRefreshTimes
	searches       latestRowSearches
	// metasrvSuspectUntil is the time, in Unix nanoseconds, until which scans use a short timeout
	// for route requests. It is set when metasrv fails to respond.
	metasrvSuspectUntil atomic.Int64
	// firstUpgradeRefusal is when a new table was first refused with NeedsUpgrade, or nil.
	firstUpgradeRefusal atomic.Pointer[time.Time]
	// backgroundCtx is the context for background work. Close cancels it.
	backgroundCtx    context.Context
	cancelBackground context.CancelFunc
}

// New returns a Cluster. The caller remains responsible for closing the client.
func New(cfg Config) *Cluster {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.ScanConcurrency = cmp.Or(cfg.ScanConcurrency, DefaultScanConcurrency)
	cfg.AnswerTimeout = cmp.Or(cfg.AnswerTimeout, DefaultAnswerTimeout)
	cfg.RoutePatience = cmp.Or(cfg.RoutePatience, DefaultRoutePatience)
	cfg.SchemaAge = cmp.Or(cfg.SchemaAge, DefaultSchemaAge)
	background, end := context.WithCancel(context.Background())
	c := &Cluster{
		backgroundCtx: background, cancelBackground: end,
		cfg:     cfg,
		hedger:  query.NewHedger(cfg.Hedge),
		catalog: cfg.Client.Catalog(),
		router:  cfg.Client.Router(),
		routes:  client.NewRouteCache(cfg.Client, client.WithRouteLogger(cfg.Logger)),
		nodes:   newDatanodePool(cfg.Security, conns.Config{Cluster: cfg.Client.ClusterID, OnWrongNode: cfg.Client.ReportWrongNode}),

		admission: admissionController{log: overloadLog{logger: cfg.Logger}},
		memory:    memoryBudget{log: overloadLog{logger: cfg.Logger}},
		searches:  latestRowSearches{slots: semaphore.NewWeighted(maxSearches)},
	}
	c.kit = frontend.NewWithConfig(cfg.Client, frontend.Config{Name: cfg.Name, Pinger: c.nodes, ConnectTimeout: cfg.ConnectTimeout, Routes: c.routes})
	return c
}

// Run keeps the cached routes and zones up to date until ctx is done. Without Run, a route is
// refreshed only after a request has failed.
func (c *Cluster) Run(ctx context.Context) error {
	watches, ctx := errgroup.WithContext(ctx)
	watches.Go(func() error { return c.routes.Run(ctx) })
	if c.cfg.Zone != "" {
		watches.Go(func() error { return c.watchZones(ctx) })
	}
	return watches.Wait()
}

// watchZones keeps the last known zones while another cluster responds. The heartbeats decide
// whether the frontend then exits.
func (c *Cluster) watchZones(ctx context.Context) error {
	for {
		if err := c.zones.Run(ctx, c.cfg.Client); !errors.Is(err, metasrv.ErrClusterMismatch) {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Second):
		}
	}
}

// Close ends the background work and closes the connections to datanodes.
func (c *Cluster) Close() error {
	c.cancelBackground()
	c.kit.Close()
	c.schemas.calls.Wait()
	c.searches.running.Wait()
	return c.nodes.Close()
}

// Name returns the fully qualified name of the given table in the default catalog.
func (c *Cluster) Name(schema, table string) metasrv.TableName {
	return metasrv.TableName{Catalog: metasrv.DefaultCatalog, Schema: schema, Table: table}
}

// tableNamesPageSize is the page size for lists of table names.
const tableNamesPageSize = 10_000

// TableNames returns the sorted names of the public tables in schema. It fetches only names to stay
// cheap, because the SQL engine calls it for every reference to a missing table.
func (c *Cluster) TableNames(ctx context.Context, schema string) ([]string, error) {
	resp, err := c.cfg.Client.ListTables(ctx, &metasrvpb.ListTablesRequest{
		CatalogName: metasrv.DefaultCatalog, SchemaName: schema, View: metasrvpb.TableView_TABLE_VIEW_NAME, Limit: tableNamesPageSize,
	})
	if err != nil {
		return nil, fmt.Errorf("list tables of %s: %w", schema, toReadableError(err))
	}
	var names []string
	for _, t := range resp.GetTables() {
		names = append(names, t.GetTableName().GetTableName())
	}
	slices.Sort(names)
	return names, nil
}

// tableByExactName returns the public table with exactly this name, or metasrv.ErrTableNotFound.
func (c *Cluster) tableByExactName(ctx context.Context, name metasrv.TableName) (*Table, error) {
	if err := name.Validate(); err != nil {
		return nil, err
	}
	r, err := c.routes.Get(ctx, name)
	if err != nil {
		return nil, toReadableError(err)
	}
	return tableOf(r), nil
}

// PartitionRule returns the partition rule of a table, or nil if it has none.
func (c *Cluster) PartitionRule(ctx context.Context, t *Table) (*metasrvpb.PartitionRule, error) {
	resp, err := c.catalog.GetTable(ctx, &metasrvpb.GetTableRequest{TableId: uint64(t.ID)})
	if err != nil {
		return nil, fmt.Errorf("table %s: %w", t.Name, err)
	}
	return resp.GetTable().GetPartitionRule(), nil
}

// DropTable drops a table. It returns metasrv.ErrTableNotFound if the table doesn't exist.
func (c *Cluster) DropTable(ctx context.Context, name metasrv.TableName) error {
	r, err := c.routes.Get(ctx, name)
	if err == nil { // a retry must not drop a table that has got the name meanwhile
		_, err = c.router.Delete(ctx, &metasrvpb.DeleteRequest{TableName: tableNameProto(name), TableId: uint64(r.ID)})
	}
	c.routes.Invalidate(name, 0)
	if err != nil {
		return fmt.Errorf("drop table %s: %w", name, toReadableError(err))
	}
	return nil
}

// route returns the current route of t. It returns metasrv.ErrSchemaVersionChanged if t has been
// recreated, or its schema has been replaced.
func (c *Cluster) route(ctx context.Context, t *Table) (*client.TableRoute, error) {
	r, err := c.routes.Get(ctx, t.Name)
	if err != nil {
		return nil, err
	}
	return r, checkTableUnchanged(t, r)
}

func checkTableUnchanged(t *Table, r *client.TableRoute) error {
	replaced := r.Schema.GetVersion() == 0 && r.SchemaVersion != t.SchemaVersion // by AlterTable
	if r.ID != t.ID || replaced {
		return tableChangedError(t)
	}
	return nil
}

func tableNameProto(n metasrv.TableName) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: n.Catalog, SchemaName: n.Schema, TableName: n.Table}
}

// minBackoff and maxBackoff are the limits for the retry backoff.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 300 * time.Millisecond
)

// retryBackoff returns how long to wait before retry n, counted from 1.
func retryBackoff(n int) time.Duration {
	d := min(maxBackoff, minBackoff<<min(n, 10))
	return d/2 + rand.N(d/2)
}

// sleepBeforeRetry sleeps for the backoff of retry n, counted from 1. If ctx is done first, it
// returns context.Cause(ctx).
func sleepBeforeRetry(ctx context.Context, n int) error {
	timer := time.NewTimer(retryBackoff(n))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C:
		return nil
	}
}
