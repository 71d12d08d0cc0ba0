// Command platform is an example autoscaler that runs tsdb datanodes as local processes. It starts
// and drains them as metasrv advises. A real platform would use virtual machines or pods.
//
// The advice arrives as signed CloudEvents; see docs/platform.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/localcluster"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "platform:", err)
		os.Exit(1)
	}
}

func run() error {
	listen := flag.String("listen", "127.0.0.1:4100", "address that gets the events")
	secretFile := flag.String("secret-file", "", "file with the secret of metasrv server --platform-secret-file")
	endpoints := flag.String("metasrv", "127.0.0.1:3002", "gRPC addresses of metasrv members")
	tsdb := flag.String("tsdb", "bin/tsdb", "path of the tsdb binary")
	dir := flag.String("dir", "", "folder for the data and the logs of the datanodes")
	count := flag.Uint64("datanodes", 3, "datanodes to begin with")
	speed := flag.Float64("speed", 0, "speed of each datanode, see tsdb datanode --speed (default as fast as the machine)")
	ca := flag.String("cacert", "", "CA of the metasrv members and the datanodes, which turns TLS on (default plaintext)")
	plaintext := flag.Bool("allow-plaintext-token", false, "send tokens to other machines without encryption, where others on the network can read them")
	var own, datanodes credentials
	own.registerFlags("", "the platform, which needs the role operator")
	datanodes.registerFlags("datanode-", "the datanodes")
	flag.Parse()
	text, err := os.ReadFile(*secretFile)
	if err != nil {
		return fmt.Errorf("-secret-file: %w", err)
	}
	secret, err := parseSecret(string(text))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(*dir, 0o700); err != nil {
		return fmt.Errorf("-dir: %w", err)
	}
	cfg := own.config(*ca, *plaintext)
	cfg.Endpoints = strings.Split(*endpoints, ",")
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	nodes := &fleet{
		metasrv: c.Cluster(), cluster: local.Cluster{Dir: *dir, Bin: local.Binaries{TSDB: *tsdb}},
		environment: datanodes.environment(*ca, *plaintext), speed: *speed,
	}
	for _, e := range strings.Split(*endpoints, ",") {
		nodes.cluster.Members = append(nodes.cluster.Members, &local.Member{Member: localcluster.Member{DialGRPC: e}})
	}
	defer nodes.stop()
	err = nodes.startAll(ctx, *count, slog.Default())
	if ctx.Err() != nil {
		return nil // interrupted by a signal
	}
	if err != nil {
		return err
	}
	var keeping sync.WaitGroup
	keeping.Go(func() { nodes.supervise(ctx, slog.Default()) })
	defer keeping.Wait() // serve cancels ctx, which stops supervise
	r := &adviceReceiver{ctx: ctx, secret: secret, scheduler: c.Scheduler(), datanodes: nodes, log: slog.Default(), seen: map[uint64]bool{}}
	return r.serve(*listen, stop)
}
