// Command metasrv-controller scales and restarts the members and datanodes of one Helm release on
// Kubernetes. DESIGN.md describes its rules.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"

	"github.com/metasrv/metasrv/internal/release"
)

// program names the controller in decisions and reservations.
const program = "metasrv-controller"

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// run returns the exit code: 1 after a failure, and 2 for wrong arguments.
func run(args []string, stdout, stderr io.Writer) int {
	log := slog.New(slog.NewTextHandler(stderr, nil))
	fail := func(code int, err error) int {
		if err == nil || errors.Is(err, flag.ErrHelp) {
			return 0
		}
		fmt.Fprintf(stderr, "%s: %v\n", program, err)
		return code
	}
	switch {
	case len(args) == 1 && strings.TrimLeft(args[0], "-") == "version":
		_, err := fmt.Fprintln(stdout, program, release.Describe())
		return fail(1, err)
	case len(args) == 2 && args[0] == "await-zone":
		return fail(1, awaitZone(args[1], log))
	}
	cfg, err := parseFlags(args, stderr)
	if err != nil {
		return fail(2, err)
	}
	return fail(1, serve(cfg, log))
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
	log.Info("controller started", "version", release.Describe())
	c := newController(cfg, kube, dialer{cfg, kube, os.TempDir()}, log)
	var ready atomic.Bool
	server := &http.Server{Addr: cfg.httpAddr, Handler: c.handler(&ready), ReadHeaderTimeout: callTimeout}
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

func (c *controller) handler(ready *atomic.Bool) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(c.metrics.registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !ready.Load() {
			http.Error(w, "the cluster is not as wanted yet; the status ConfigMap says why", http.StatusServiceUnavailable)
		}
	})
	return mux
}
