// Command pebble is a replicated, sharded key-value store on the storage engine Pebble.
// docs/building-a-database.md explains it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
)

var errUsage = errors.New(`usage: pebble [flags] COMMAND
  serve
  create TABLE
  put TABLE KEY VALUE
  get TABLE KEY
  delete TABLE KEY
  cas TABLE KEY OLD NEW
  scan TABLE [START [END]]
Flags come before the command. An empty value stands for a missing key`)

func main() {
	var cfg replicated.Config
	cfg.RegisterFlags(flag.CommandLine)
	cfg.RegisterStartupFlags(flag.CommandLine)
	cfg.RegisterTLSFlags(flag.CommandLine)
	cfg.RegisterLogFlags(flag.CommandLine)
	flag.StringVar(&cfg.ListenAddr, "listen", "", "local `host:port`, if it differs from -addr")
	flag.StringVar(&cfg.MetricsAddr, "metrics", "", "`host:port` for Prometheus")
	flag.Int64Var(&cfg.LogBytes, "log-bytes", 0, "size of the log at which Pebble flushes (default 128 MiB)")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, errUsage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := run(cfg); err != nil {
		fmt.Fprintln(os.Stderr, "pebble:", err)
		os.Exit(1)
	}
}

func run(cfg replicated.Config) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if flag.NArg() == 1 && flag.Arg(0) == "serve" {
		tuneCollector()
		return replicated.RunEngine(ctx, cfg, openEngine)
	}
	if strings.Contains(flag.Arg(3), separator) {
		return errors.New("the value is not UTF-8")
	}
	db, err := cfg.NewClient()
	if err != nil {
		return err
	}
	return errors.Join(request(ctx, db), db.Close())
}

// tuneCollector lets a small heap grow fast, and keeps large values from multiplying it. Pebble's
// cache and memtables are outside the heap.
func tuneCollector() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(300)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(256 << 20)
	}
}

func request(ctx context.Context, db *replicated.Client) (err error) {
	switch command, table, key, n := flag.Arg(0), flag.Arg(1), flag.Arg(2), flag.NArg(); {
	case command == "create" && n == 2:
		definition := frontend.KeyRangeTable(table, 3)
		definition.MinInSyncReplicas = 2
		return db.CreateTable(ctx, definition)
	case command == "put" && n == 4, command == "delete" && n == 3:
		_, err = db.Write(ctx, table, key, []byte(flag.Arg(3)))
	case command == "cas" && n == 5:
		_, err = db.Write(ctx, table, key, []byte(separator+flag.Arg(3)+separator+flag.Arg(4)))
	case command == "get" && n == 3:
		var value []byte
		if value, err = db.Read(ctx, table, key, nil); err == nil {
			fmt.Fprintf(os.Stdout, "%s\n", value)
		}
	case command == "scan" && n >= 2 && n <= 4:
		for row, err := range db.Scan(ctx, table, key, flag.Arg(3)) {
			if err != nil {
				return err
			}
			fmt.Fprintf(os.Stdout, "%s\t%s\n", row.Key, row.Value)
		}
	default:
		return errUsage
	}
	return err
}
