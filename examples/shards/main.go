// Command shards is a sharded service. docs/sharding-a-service.md explains it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

type worker struct{}

// Open works on a shard until ctx is done. The returned channel is then closed.
func (worker) Open(ctx context.Context, shard shared.RegionInfo) (chan struct{}, error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			if shard.CheckLease() == nil {
				fmt.Fprintln(os.Stdout, "shard", shard.Region.Number(), "token", shard.Epoch)
			}
		}
	}()
	return done, nil
}

func (worker) Close(_ context.Context, done chan struct{}) error { <-done; return nil }
func (worker) Purge(context.Context, shared.TableInfo) error     { return nil }

func main() {
	cfg := shared.Config{Service: "jobs", Shards: 4}
	cfg.RegisterFlags(flag.CommandLine)
	flag.Parse()
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := shared.Run(ctx, cfg, worker{}); err != nil {
		log.Fatal(err)
	}
}
