// Command metasrv-controller scales and restarts the members and datanodes of one Helm release on
// Kubernetes. DESIGN.md describes its rules.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"
)

// program names the controller in decisions and reservations.
const program = "metasrv-controller"

func main() {
	cfg, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", program, err)
		os.Exit(2)
	}
	if err := serve(cfg, slog.New(slog.NewTextHandler(os.Stderr, nil))); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", program, err)
		os.Exit(1)
	}
}

func serve(cfg config, log *slog.Logger) error {
	inCluster, err := rest.InClusterConfig()
	if err != nil {
		return fmt.Errorf("the controller runs only in a pod with a service account: %w", err)
	}
	kube, err := newAPIServer(inCluster, cfg.namespace)
	if err != nil {
		return err
	}
	c := &controller{cfg: cfg, kube: kube, log: log, dial: dialer{cfg, kube, os.TempDir()}.dial, now: time.Now, failures: map[string]failure{}}
	var ready atomic.Bool
	server := &http.Server{Addr: cfg.httpAddr, Handler: probes(&ready), ReadHeaderTimeout: callTimeout}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(server.ListenAndServe)
	group.Go(func() error {
		c.loop(ctx, &ready)
		return server.Close()
	})
	if err := group.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func probes(ready *atomic.Bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !ready.Load() {
			http.Error(w, "the cluster is not as wanted yet; the status ConfigMap says why", http.StatusServiceUnavailable)
		}
	})
	return mux
}
