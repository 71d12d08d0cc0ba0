package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	consoleViewers = 20
	// refreshInterval is the pause that a browser makes between two requests.
	refreshInterval = 3 * time.Second
	// maxPageBytes limits each page, and maxPageTime limits the median time of each kind of page.
	maxPageBytes, maxPageTime = 300_000, time.Second
)

// consolePages are the pages that the viewers request in turn. NODE, TABLE and ID differ each time.
var consolePages = []string{
	"", "activity", "load", "load?by=tables", "load?by=regions&hours=168", "nodes", "nodes?sort=load", "nodes/NODE", "tables", "tables/TABLE",
	"regions", "regions?only=problems", "regions?node=NODE", "regions/ID/0", "search?q=missing-ID", "actions/drain?id=NODE",
}

// checkConsole fails unless the console stays small and fast with a million regions, and its
// viewers cost no lease. It runs with many small tables, and with few large ones.
func (c *comparison) checkConsole(ctx context.Context) (err error) {
	for _, regions := range []int{10, 1000} {
		err = errors.Join(err, c.measureHeartbeats(ctx, heartbeatRun{
			title: fmt.Sprintf("console, tables of %d regions", regions), nodes: 1000, regionsPerTable: regions, cores: c.cores, viewConsole: true,
			mustBeZero: []string{"leader_metrics_missing", "nodes_taken_for_failed", "leases_lost"}, settle: leaseShrinkTime,
		}))
		if c.quick {
			break
		}
	}
	return err
}

// pageStats collects the requests for one kind of page.
type pageStats struct {
	mu               sync.Mutex
	times            []time.Duration
	maxBytes, failed int
}

// viewConsole runs the viewers on all members for the duration of a measurement.
func (c *comparison) viewConsole(ctx context.Context, cl *cluster) error {
	conn, err := grpc.NewClient(cl.client[0], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	stale := &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
	members, membersErr := metasrvpb.NewClusterClient(conn).ListMembers(ctx, &metasrvpb.ListMembersRequest{})
	nodes, nodesErr := metasrvpb.NewClusterClient(conn).ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: stale})
	tables, tablesErr := metasrvpb.NewCatalogClient(conn).ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: 1000, View: metasrvpb.TableView_TABLE_VIEW_NAME})
	if err := errors.Join(membersErr, nodesErr, tablesErr); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.duration)
	defer cancel()
	stats := make([]pageStats, len(consolePages))
	var viewing sync.WaitGroup
	for viewer := range consoleViewers {
		viewing.Go(func() {
			root := "http://" + members.Members[viewer%len(members.Members)].GetHttpAddr() + "/ui/"
			for n, pause := 0, refreshInterval*time.Duration(viewer)/consoleViewers; loadgen.Sleep(ctx, pause); n, pause = n+1, refreshInterval {
				kind, object := (viewer+n)%len(consolePages), n*consoleViewers+viewer
				table := tables.Tables[object%len(tables.Tables)]
				name := table.GetTableName()
				stats[kind].request(root + strings.NewReplacer("NODE", fmt.Sprint(nodes.Nodes[object%len(nodes.Nodes)].GetPeer().GetId()), "ID", fmt.Sprint(table.GetId()),
					"TABLE", name.GetCatalogName()+"."+name.GetSchemaName()+"."+name.GetTableName()).Replace(consolePages[kind]))
			}
		})
	}
	viewing.Wait()
	for i, page := range consolePages {
		s := &stats[i]
		if len(s.times) == 0 {
			continue
		}
		slices.Sort(s.times)
		median := s.times[len(s.times)/2]
		fast, _ := slices.BinarySearch(s.times, maxPageTime)
		c.printf("page /ui/%-26s requests=%d failed=%d over_1s=%d bytes=%d p50=%s max=%s", page, len(s.times), s.failed, len(s.times)-fast, s.maxBytes, median, slices.Max(s.times))
		if !c.quick && (s.failed > 0 || s.maxBytes > maxPageBytes || median > maxPageTime) {
			err = errors.Join(err, fmt.Errorf("the page /ui/%s has failed, or is too large or too slow", page))
		}
	}
	return err
}

// request measures one page. A page with a failed panel counts as failed.
func (s *pageStats) request(url string) {
	began := time.Now()
	var body []byte
	response, err := (&http.Client{Timeout: time.Minute}).Get(url)
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times, s.maxBytes = append(s.times, time.Since(began).Round(time.Millisecond)), max(s.maxBytes, len(body))
	if err != nil || response.StatusCode != http.StatusOK || bytes.Contains(body, []byte(`<p class="note">`)) {
		s.failed++
	}
}
