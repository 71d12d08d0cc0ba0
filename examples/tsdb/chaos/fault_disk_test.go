package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/proc"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// TestFreeDisk checks that freeDisk restarts a datanode that has not finished its start. Such a
// datanode may have seen the full disk, and may end only after a slow sync.
func TestFreeDisk(t *testing.T) {
	suite.E2E(t)
	if !proc.CanSimulateFullDisk {
		t.Skip("this system can't limit another process")
	}
	for _, c := range []struct {
		name                    string
		ended, responds, serves bool
	}{
		{name: "has ended", ended: true},
		{name: "opens its folder"},
		{name: "binds its folder to the cluster", responds: true},
		{name: "serves", responds: true, serves: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, d, _ := scriptedDatanode(t, "exec sleep 600")
			if c.responds {
				d.Addr = healthServer(t, c.serves)
			}
			first := d.Process
			f.fillDisk(d, true)
			if c.ended {
				first.Kill()
			}
			f.freeDisk(d)
			if runs := first.CheckRunning() == nil; runs != c.serves {
				t.Errorf("the first process runs: %t, want %t", runs, c.serves)
			}
			if restarted := d.Process != first; restarted == c.serves {
				t.Errorf("the datanode was restarted: %t, want %t", restarted, !c.serves)
			}
			if err := d.Process.CheckRunning(); err != nil {
				t.Error(err)
			}
			if f.killAll(); f.hasViolations() {
				t.Error("the run has failed")
			}
		})
	}
}

// TestDatanodeEndsByItself checks that a datanode that ends by itself fails the run, even if a
// fault restarts it. The only exception is its refusal to start on a disk that the run has filled.
func TestDatanodeEndsByItself(t *testing.T) {
	suite.E2E(t)
	if !proc.CanSimulateFullDisk {
		t.Skip("this system can't limit another process")
	}
	const refusal = "tsdb: data folder /d: the disk takes no writes: write /d/disk-check.tmp: file too large"
	for _, c := range []struct {
		name, script string
		full         bool
		// want has parts of the violation. It is empty if the run passes.
		want []string
	}{
		{"refuses a full disk", "echo " + refusal + "; exit 1", true, nil},
		{"panics on a full disk", "echo panic: no space; seq 20; exit 2", true, []string{"(exit status 2)", "panic: no space", "19\n20"}},
		{"fails on a full disk", "echo tsdb: heartbeats: broken; exit 1", true, []string{"(exit status 1)", "heartbeats: broken"}},
		{"panics after its refusal", "echo " + refusal + "; exit 2", true, []string{"(exit status 2)"}},
		{"refuses a disk with space", "echo " + refusal + "; exit 1", false, []string{"(exit status 1)", refusal}},
		{"ends without an error", "exit 0", false, []string{"(exit status 0)"}},
		{"is killed by the system", "kill -9 $$", false, []string{"(signal: killed)"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The first process ends when the file is there. The restarted process hangs.
			f, d, out := scriptedDatanode(t, `[ -e "$0.ended" ] && exec sleep 600
				until [ -e "$0.end" ]; do sleep 0.01; done; touch "$0.ended"; `+c.script)
			f.fillDisk(d, c.full)
			if err := os.WriteFile(f.cluster.Bin.TSDB+".end", nil, 0o600); err != nil {
				t.Fatal(err)
			}
			_ = d.Process.Wait()
			f.freeDisk(d)
			f.killAll()
			if c.want == nil {
				if f.hasViolations() {
					t.Errorf("the run has failed:\n%s", out)
				}
				return
			}
			if err := f.violationError(); !errors.Is(err, errViolation) || errors.Is(err, errWrongData) {
				t.Errorf("the result is %v, want a violation that catches no broken datanode", err)
			}
			for _, want := range append(c.want, "VIOLATION (seed 0): datanode-1 ended by itself") {
				if !strings.Contains(out.String(), want) {
					t.Errorf("the output lacks %q:\n%s", want, out)
				}
			}
		})
	}
}

// scriptedDatanode returns a run with one datanode, whose process is a shell script. It also
// returns the output of the run.
func scriptedDatanode(t *testing.T, script string) (*faultInjector, *local.Datanode, *strings.Builder) {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "tsdb")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	cluster, err := local.New(dir, local.Binaries{TSDB: program}, local.ClusterSize{Datanodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	out := &strings.Builder{}
	f := &faultInjector{chaosRun: &chaosRun{cluster: cluster, links: links.New(), out: local.NewStepPrinter(out), stopFaults: func() {}}}
	t.Cleanup(f.close)
	if err := f.startDatanode(cluster.Datanodes[0]); err != nil {
		t.Fatal(err)
	}
	return f, cluster.Datanodes[0], out
}

// healthServer serves health checks like a datanode, and returns its address.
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
