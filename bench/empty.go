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

// emptyCommand is the argument that runs this program as a no-op gRPC server.
const emptyCommand = "empty-server"

// emptyWorkers is the number of gRPC stream workers of the no-op server. metasrv uses the same
// number.
const emptyWorkers = 512

type emptyServer struct {
	healthpb.UnimplementedHealthServer
}

func (emptyServer) Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}, nil
}

func serveEmpty(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	s := grpc.NewServer(grpc.NumStreamWorkers(emptyWorkers))
	healthpb.RegisterHealthServer(s, emptyServer{})
	return s.Serve(l)
}

// emptyTarget is a no-op server. It shows the cost of gRPC alone on this machine.
type emptyTarget struct {
	process *proc.Process
	addr    string
}

func newEmptyTarget(dir string) (*emptyTarget, error) {
	addrs, err := ports.Free(1)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p, err := proc.Start(exec.Command(self, emptyCommand, addrs[0]), proc.Config{Dir: dir, Name: "empty"})
	if err != nil {
		return nil, err
	}
	return &emptyTarget{process: p, addr: addrs[0]}, nil
}

func (e *emptyTarget) load(ctx context.Context, l load) (*loadgen.Report, error) {
	return runLoadProcess(ctx, "empty", e.addr, l)
}
