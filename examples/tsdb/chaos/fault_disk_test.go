package main

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/internal/links"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// TestFreeDisk checks that freeDisk restarts a datanode that has not finished its start. Such a
// datanode may have seen the full disk, and may end only after a slow sync.
func TestFreeDisk(t *testing.T) {
	if !local.CanFillDisk {
		t.Skip("this system can't limit another process")
	}
	for _, c := range []struct {
		name                   string
		ended, answers, serves bool
	}{
		{name: "has ended", ended: true},
		{name: "opens its folder"},
		{name: "binds its folder to the cluster", answers: true},
		{name: "serves", answers: true, serves: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, d := hangingDatanode(t)
			if c.answers {
				d.Addr = healthServer(t, c.serves)
			}
			first := d.Process
			f.fillDisk(d, true)
			if c.ended {
				first.Kill()
			}
			f.freeDisk(d)
			if runs := first.Running() == nil; runs != c.serves {
				t.Errorf("the first process runs: %t, want %t", runs, c.serves)
			}
			if restarted := d.Process != first; restarted == c.serves {
				t.Errorf("the datanode was restarted: %t, want %t", restarted, !c.serves)
			}
			if err := d.Process.Running(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestEndedDatanodes checks that a failed run names the datanodes that have ended by themselves.
func TestEndedDatanodes(t *testing.T) {
	f, d := hangingDatanode(t)
	if text := f.ended(); text != "" {
		t.Errorf("while the datanode runs: %q", text)
	}
	d.Process.Kill()
	if text := f.ended(); !strings.Contains(text, "datanode-1 ended by itself") {
		t.Errorf("after the datanode has ended: %q", text)
	}
	f.lasting = []lasting{{node: d, what: "dead"}}
	if text := f.ended(); text != "" {
		t.Errorf("while the run keeps the datanode dead: %q", text)
	}
}

// hangingDatanode returns a run with one datanode, whose process does nothing.
func hangingDatanode(t *testing.T) (*faults, *local.Datanode) {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "tsdb")
	if err := os.WriteFile(program, []byte("#!/bin/sh\nexec sleep 600\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	cluster, err := local.New(dir, local.Binaries{TSDB: program}, local.Size{Datanodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	f := &faults{chaos: &chaos{cluster: cluster, links: links.New(), out: local.NewSteps(io.Discard), end: t.Fail}}
	t.Cleanup(cluster.Kill)
	t.Cleanup(f.links.Close)
	if err := f.startDatanode(cluster.Datanodes[0]); err != nil {
		t.Fatal(err)
	}
	return f, cluster.Datanodes[0]
}

// healthServer answers health checks like a datanode, and returns its address.
func healthServer(t *testing.T, serves bool) string {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	status := healthpb.HealthCheckResponse_NOT_SERVING
	if serves {
		status = healthpb.HealthCheckResponse_SERVING
	}
	server, checks := grpc.NewServer(), health.NewServer()
	checks.SetServingStatus(tsdbpb.Datanode_ServiceDesc.ServiceName, status)
	healthpb.RegisterHealthServer(server, checks)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}
