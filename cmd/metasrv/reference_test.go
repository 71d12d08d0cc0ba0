package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

var update = flag.Bool("update", false, "rewrite the tables in docs/reference.md")

// The tables of docs/reference.md match the flags of "metasrv server" and the metrics of a member.
func TestReference(t *testing.T) {
	const path = "../../docs/reference.md"
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var metrics string
	synctest.Test(t, func(t *testing.T) { metrics = metricRows(t) })
	want := replaceTable(t, string(content), "| flag | default | SIGHUP | meaning |", flagRows(t))
	want = replaceTable(t, want, "| metric | type | labels | meaning |", metrics)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
	} else if want != string(content) {
		t.Error("docs/reference.md is stale: run make docs, and commit the result")
	}
}

// replaceTable replaces the rows of the four-column Markdown table that has the given header.
func replaceTable(t *testing.T, text, header, rows string) string {
	t.Helper()
	header += "\n|---|---|---|---|\n"
	before, after, ok := strings.Cut(text, header)
	if !ok {
		t.Fatalf("there is no table that begins with\n%s", header)
	}
	for strings.HasPrefix(after, "|") {
		_, after, _ = strings.Cut(after, "\n")
	}
	return before + header + rows + after
}

// tableRow returns a row of a Markdown table. The name is formatted as code.
func tableRow(name string, cells ...string) string {
	escape := strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`)
	for i, cell := range cells {
		cells[i] = escape.Replace(cell)
	}
	return fmt.Sprintf("| %#q | %s |\n", name, strings.Join(cells, " | "))
}

// flagRows returns a table row for each flag of "metasrv server", in the order of its help.
func flagRows(t *testing.T) string {
	t.Helper()
	cmd, _, err := newCommand(io.Discard, io.Discard).Find([]string{"server"})
	if err != nil {
		t.Fatal(err)
	}
	var rows strings.Builder
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		placeholder, usage := pflag.UnquoteUsage(f)
		reloads := ""
		if isReloadable(f.Name) {
			reloads = "yes"
		}
		rows.WriteString(tableRow(strings.TrimSpace("--"+f.Name+" "+placeholder),
			strings.TrimPrefix(f.DefValue, "[]"), reloads, strings.TrimPrefix(usage, placeholder+" ")))
	})
	return rows.String()
}

// metricRows returns a table row for each metric of a member, sorted by name.
//
// Some metrics appear only with a feature or after an event. So the member has TLS, authentication
// and backups, and its cluster has faults. If a new metric needs another event, TestNamesOfMetrics
// in package server fails: it compares the reference with the registry.
func metricRows(t *testing.T) string {
	t.Helper()
	var network memnet.Net
	network.Delay("127.0.0.1", "127.0.0.1", 10*time.Microsecond) // a round trip of 0 is unknown
	host, ca := network.Host("127.0.0.1"), certstest.New(t)
	cfg := devConfig()
	cfg.DataDir, cfg.Logger = t.TempDir(), slog.New(slog.DiscardHandler)
	cfg.Network, cfg.Listen = host, host.Listen
	cfg.TLS, cfg.Auth, cfg.Backups.To = ca.Member(cfg.NodeID), true, t.TempDir()
	cfg.RegionLease, cfg.LoadWindow = time.Hour, 10*time.Second
	cfg.Limits.RequestRate = 1 // the member refuses some requests, which the client retries
	startFollower(t, &cfg, host, ca)
	s := membertest.Start(t, cfg)
	admin := ca.Client("ann", "admin")
	c := membertest.Connect(t, s, client.Config{TLS: admin, DialOptions: []grpc.DialOption{grpc.WithContextDialer(host.Dial)}})
	causeFaults(t, c)
	startEmptyDatanode(t, c, 2)
	startEmptyDatanode(t, c, 3)
	time.Sleep(3 * time.Minute) // simulated: the scheduler checks the rules and measures the load
	return scrapeRows(t, host, s.HTTPAddr(), admin)
}

// startFollower starts a second member that never leads, and adds it to the leader's settings.
func startFollower(t *testing.T, leader *server.Config, host *memnet.Host, ca *certstest.CA) {
	t.Helper()
	cfg := membertest.Config(t, host, "127.0.0.1")
	leader.RaftAddr = "127.0.0.1:4"
	leader.InitialCluster = []raftfsm.Server{{ID: leader.NodeID, RaftAddr: leader.RaftAddr}, {ID: cfg.NodeID, RaftAddr: cfg.RaftAddr}}
	cfg.InitialCluster = leader.InitialCluster
	cfg.TLS = ca.Member(cfg.NodeID)
	cfg.Auth = true
	cfg.LeaderPriority = new(uint32(0))
	membertest.Open(t, cfg)
}

// causeFaults creates a region that violates a placement rule, and stops its datanode. The region
// then waits for the end of a lease.
func causeFaults(t *testing.T, c *client.Client) {
	t.Helper()
	node := clienttest.StartDatanode(t, c, 1)
	defer node.Stop()
	nodes := map[uint64]*clienttest.Datanode{node.ID: node}
	table := clienttest.HashTable("cpu", 1, 1)
	table.Schema.Options = map[string]string{"max_wcu_per_second": "100"}
	if _, err := clienttest.CreateTable(t.Context(), c, nodes, table); err != nil {
		t.Fatal(err)
	}
	rule := &metasrvpb.PlacementRule{Name: "eu", Require: map[string]string{"zone": "eu"}}
	_, err := c.Scheduler().ConfigureScheduler(t.Context(), &metasrvpb.ConfigureSchedulerRequest{
		Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule},
	})
	if err != nil {
		t.Fatal(err)
	}
}

// startEmptyDatanode runs a datanode without replicas until the test ends. It keeps leases and
// reports a capacity and a load, so the scheduler computes its utilisation.
func startEmptyDatanode(t *testing.T, c *client.Client, id uint64) {
	t.Helper()
	task := client.NewHeartbeatTask(c, client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("127.0.0.1:%d", 4000+id)},
		NodeInfo: &metasrvpb.NodeInfo{
			Role:        metasrvpb.NodeRole_NODE_ROLE_DATANODE,
			StorageUuid: fmt.Sprintf("storage-%d", id),
			Capacity:    &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000},
		},
		Keeper: client.NewRegionKeeper(),
		Collect: func(context.Context) (client.HeartbeatReport, error) {
			health := &metasrvpb.HealthReport{RoundTrips: []*metasrvpb.PeerRoundTrip{{NodeId: 2, RoundTripUs: 200}}}
			return client.HeartbeatReport{NodeStat: &metasrvpb.NodeStat{Rcus: 100}, Health: health}, nil
		},
		OnInstruction: func(context.Context, *metasrvpb.Instruction) error { return nil },
	})
	done := make(chan error, 1)
	go func() { done <- task.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("datanode %d: %v", id, err)
		}
	})
}

// scrapeRows reads /metrics at addr, and returns a table row for each metric of metasrv.
func scrapeRows(t *testing.T, host *memnet.Host, addr string, files certs.Files) string {
	t.Helper()
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) },
		TLSClientConfig:   certstest.Open(t, files).Client("127.0.0.1"),
		DisableKeepAlives: true,
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+addr+"/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		t.Fatalf("/metrics: %s: %v", resp.Status, err)
	}
	var rows strings.Builder
	for _, name := range slices.Sorted(maps.Keys(families)) {
		if !strings.HasPrefix(name, "metasrv_") {
			continue
		}
		family := families[name]
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, "`"+label.GetName()+"`")
		}
		rows.WriteString(tableRow(name, strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), family.GetHelp()))
	}
	return rows.String()
}
