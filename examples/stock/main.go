// Command stock counts items, and shows how a program on the kit changes its commands. This is its
// second release. docs/building-a-database.md explains it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
)

const table = "stock"

func main() {
	var cfg replicated.Config
	cfg.RegisterFlags(flag.CommandLine)
	flag.Parse()
	if err := run(cfg, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "stock:", err)
		os.Exit(1)
	}
}

func run(cfg replicated.Config, args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(args) == 1 && args[0] == "serve" {
		cfg.DataVersions = dataVersions
		return replicated.Run(ctx, cfg, newStore)
	}
	db, err := cfg.NewClient()
	if err != nil {
		return err
	}
	return errors.Join(request(ctx, db, args), db.Close())
}

func request(ctx context.Context, db *replicated.Client, args []string) error {
	switch {
	case len(args) == 1 && args[0] == "create":
		return db.CreateTable(ctx, frontend.KeyValueTable(table, 8, 3))
	case len(args) == 3 && args[0] == "set":
		return set(ctx, db, args[1], args[2])
	case len(args) == 3 && args[0] == "add":
		return add(ctx, db, args[1], args[2])
	case len(args) == 2 && args[0] == "get":
		count, err := db.Read(ctx, table, args[1], nil)
		if err == nil {
			fmt.Fprintf(os.Stdout, "%s\n", count)
		}
		return err
	}
	return errors.New("usage: stock [flags] serve | create | set ITEM N | add ITEM N | get ITEM")
}

func set(ctx context.Context, db *replicated.Client, item, count string) error {
	_, err := db.Write(ctx, table, item, []byte("set "+count))
	return err
}

func add(ctx context.Context, db *replicated.Client, item, count string) error {
	_, err := db.WriteWithVersion(ctx, table, item, []byte("add "+count), 2)
	if errors.Is(err, replicated.ErrDataVersion) {
		return fmt.Errorf("add is available after the upgrade: %w", err)
	}
	return err
}
