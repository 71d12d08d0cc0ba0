package main

import (
	"context"
	"net"
	"os"
	"os/exec"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// noopServerCommand is the argument that runs this program as a no-op gRPC server.
const noopServerCommand = "empty-server"

// noopServerWorkers is the number of gRPC stream workers of the no-op server. It exceeds the
// number of clients, so that no call needs a new goroutine.
const noopServerWorkers = 512

type noopServer struct {
	healthpb.UnimplementedHealthServer
}

func (noopServer) Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
}

func runNoopServer(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	s := grpc.NewServer(grpc.NumStreamWorkers(noopServerWorkers))
	healthpb.RegisterHealthServer(s, noopServer{})
	return s.Serve(l)
}

// noopTarget is a child process that runs the no-op gRPC server. It gives a baseline for the cost
// of gRPC alone.
type noopTarget struct {
	process *proc.Process
	addr    string
}

func newNoopTarget(dir string) (*noopTarget, error) {
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p, err := proc.Start(exec.Command(self, noopServerCommand, addrs[0]), proc.Config{Dir: dir, Name: "empty"})
	if err != nil {
		return nil, err
	}
	return &noopTarget{process: p, addr: addrs[0]}, nil
}

func (e *noopTarget) runWorkload(ctx context.Context, l workload) (*loadgen.Report, error) {
	return runLoadProcess(ctx, "empty", e.addr, l)
}
