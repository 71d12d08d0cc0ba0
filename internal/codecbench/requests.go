//go:build codecbench

package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/bench"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

// The measured requests, and the size of their data.
const (
	put    = "put"
	create = "create and commit a table"
	route  = "route 100 tables"
	scan   = "range of 100 keys"
	list   = "list 100 tables"

	valueBytes, keys, tables, regions, replicas, nodes = 256, 100, 100, 10, 2, 10
)

var discard = slog.New(slog.DiscardHandler)

// runMember starts a cluster of one member, prints its address, and serves until it is killed.
func runMember(dir string) {
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir, cfg.Logger = "m1", dir, discard
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	s := must(server.Start(cfg))
	check(s.WaitReady(context.Background()))
	fmt.Println(s.GRPCAddr())
	select {}
}

// measureRequests starts a member, and adds its CPU time for each kind of request to times.
func measureRequests(times map[string]samples) {
	ctx, dir := context.Background(), must(os.MkdirTemp("", "codecbench"))
	defer os.RemoveAll(dir)
	member := must(proc.Start(exec.Command(must(os.Executable()), "-member", dir+"/data"), proc.Config{Dir: dir, Name: "member"}))
	defer member.Kill()
	for !strings.HasPrefix(member.Output(), "127.0.0.1:") {
		check(member.CheckRunning())
		time.Sleep(50 * time.Millisecond)
	}
	addr := strings.TrimSpace(member.Output())
	cluster := bench.Cluster{
		Client: client.Config{Endpoints: []string{addr}, Logger: discard},
		Members: func(context.Context) []bench.Member {
			return []bench.Member{{ID: "m1", Endpoint: addr, Leader: true, Ready: true}}
		},
		Print:    func(string) {},
		Progress: func(string) func(loadgen.Progress) { return func(loadgen.Progress) {} },
	}
	before, _ := proc.CPUTime(member.PID())
	record := func(request string, count uint64) {
		after, _ := proc.CPUTime(member.PID())
		times[request] = append(times[request], float64((after-before).Microseconds())/float64(count))
		before = after
	}
	load := func(request string, count uint64, m bench.Measurement) {
		options := bench.Options{Clients: 256, Count: count, Timeout: time.Minute, Confirmed: true, Keep: true}
		report := must(must(bench.NewRunner(request, m, options)).Run(ctx, cluster))
		if len(report.Errors) > 0 {
			panic(fmt.Sprint(request, ": ", report.Errors))
		}
		record(request, report.Operations)
	}
	load(put, 40_000, &bench.WriteBenchmark{KeySpace: bench.KeySpace{Prefix: "bench/", Keys: 10_000, ValueSize: valueBytes}})
	load(create, 4000, &bench.CreateTableBenchmark{Nodes: nodes, Regions: regions, Replicas: replicas})
	load(route, 2000, &bench.RouteBenchmark{Catalog: metasrv.DefaultCatalog, Schema: bench.SchemaName, TablesPerCall: tables})

	c := must(client.New(cluster.Client))
	defer c.Close()
	const pages = 1000
	for range pages {
		must(c.Catalog().ListTables(ctx, &metasrvpb.ListTablesRequest{Limit: tables}))
	}
	record(list, pages)
	key, end := client.Prefix("bench/")
	for range pages {
		must(c.Store().Range(ctx, &metasrvpb.RangeRequest{Key: key, RangeEnd: end, Limit: keys}))
	}
	record(scan, pages)
}
