// Command kv is a replicated, sharded key-value store. docs/building-a-database.md explains it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/shared/s3"
	"github.com/metasrv/metasrv/client/frontend"
)

func main() {
	var cfg replicated.Config
	cfg.RegisterFlags(flag.CommandLine)
	cfg.RegisterStartupFlags(flag.CommandLine)
	cfg.RegisterTLSFlags(flag.CommandLine)
	cfg.RegisterLogFlags(flag.CommandLine)
	cfg.RegisterSharedFlags(flag.CommandLine)
	flag.StringVar(&cfg.ListenAddr, "listen", "", "local `host:port`, if it differs from -addr")
	flag.StringVar(&cfg.MetricsAddr, "metrics", "", "`host:port` for Prometheus")
	location := flag.String("store", "", "keep the data in this shared `folder` or s3://BUCKET/PREFIX, instead of -dir")
	storeID := flag.Uint64("store-id", 0, "`id` of the store for create-shared, if the cluster has several")
	flag.Parse()
	if err := run(cfg, *location, *storeID, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "kv:", err)
		os.Exit(1)
	}
}

func run(cfg replicated.Config, location string, storeID uint64, args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(args) == 1 && args[0] == "serve" {
		return serve(ctx, cfg, location)
	}

	db, err := cfg.NewClient()
	if err != nil {
		return err
	}
	return errors.Join(request(ctx, db, storeID, args), db.Close())
}

func serve(ctx context.Context, cfg replicated.Config, location string) error {
	if location == "" {
		return replicated.Run(ctx, cfg, newStore)
	}
	objects, err := s3.Open(location)
	if err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(70) // rows fill the heap, and Go's default would double it
	}
	return replicated.RunShared(ctx, cfg, objects, newStore)
}

func request(ctx context.Context, db *replicated.Client, storeID uint64, args []string) error {
	switch {
	case len(args) == 2 && args[0] == "create":
		return create(ctx, db, args[1])
	case len(args) == 2 && args[0] == "create-shared":
		table := frontend.KeyValueTable(args[1], 8, 1)
		table.SharedStoreId = storeID
		return db.CreateSharedTable(ctx, table)
	case len(args) == 4 && args[0] == "put":
		_, err := db.Write(ctx, args[1], args[2], []byte(args[3]))
		return err
	case len(args) == 3 && args[0] == "get":
		value, err := db.Read(ctx, args[1], args[2], nil)
		if err == nil {
			fmt.Fprintf(os.Stdout, "%s\n", value)
		}
		return err
	}
	return errors.New("usage: kv [flags] serve | create TABLE | create-shared TABLE | put TABLE KEY VALUE | get TABLE KEY")
}

func create(ctx context.Context, db *replicated.Client, name string) error {
	table := frontend.KeyValueTable(name, 8, 3) // 8 regions, 3 replicas
	table.MinInSyncReplicas = 2                 // each write is on at least 2 of them
	err := db.CreateTable(ctx, table)
	if errors.Is(err, metasrv.ErrClusterVersion) || errors.Is(err, metasrv.ErrNodeLacksAbility) {
		fmt.Fprintln(os.Stderr, "kv: warning: creating the table without a minimum of in-sync replicas, because the cluster is not fully upgraded")
		table.MinInSyncReplicas = 0
		return db.CreateTable(ctx, table)
	}
	return err
}
