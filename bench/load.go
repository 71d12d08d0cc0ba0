package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// loadGeneratorCommand is the argument that runs this program as a load generator.
const loadGeneratorCommand = "load"

// loadGenerator generates gRPC requests for etcd or for the no-op server.
type loadGenerator struct {
	target, op, addr string
	clients, conns   int
	keys             uint64
	valueSize        int
	sequential       bool
	connections      []*grpc.ClientConn
}

func runLoad(ctx context.Context, args []string, out io.Writer) error {
	var l loadGenerator
	var cfg loadgen.Config
	f := flag.NewFlagSet(loadGeneratorCommand, flag.ContinueOnError)
	f.StringVar(&l.target, "target", "etcd", "etcd or empty")
	f.StringVar(&l.op, "op", "put", "put, range or empty")
	f.StringVar(&l.addr, "addr", "", "address of the server")
	f.IntVar(&l.clients, "clients", 64, "requests under way")
	f.IntVar(&l.conns, "conns", 0, "connections, 0: one for 32 clients, at most 8")
	f.Uint64Var(&l.keys, "keys", 200_000, "different keys")
	f.IntVar(&l.valueSize, "value-size", 256, "bytes of a value")
	f.BoolVar(&l.sequential, "sequential", false, "write the keys in turn")
	f.DurationVar(&cfg.Duration, "duration", 10*time.Second, "time that is measured")
	f.DurationVar(&cfg.Warmup, "warmup", time.Second, "load before it")
	f.Uint64Var(&cfg.Count, "count", 0, "requests after which it ends")
	f.Float64Var(&cfg.Rate, "rate", 0, "requests a second")
	if err := f.Parse(args); err != nil {
		return err
	}
	cfg.Clients = l.clients
	cfg.ErrorLabel = func(err error) string {
		if st, ok := status.FromError(err); ok {
			return st.Code().String() + ": " + st.Message()
		}
		return err.Error()
	}
	if err := l.connect(); err != nil {
		return err
	}
	defer l.close()
	operation, err := l.opFactory()
	if err != nil {
		return err
	}
	res, err := loadgen.Run(ctx, cfg, operation)
	if err != nil {
		return err
	}
	return res.Report(l.op, map[string]any{"target": l.target, "clients": l.clients, "conns": l.conns}, "", 1).WriteJSON(out)
}

func (l *loadGenerator) connect() error {
	l.conns = cmp.Or(l.conns, loadgen.DefaultConns(l.clients))
	for range l.conns {
		conn, err := grpc.NewClient("passthrough:///"+l.addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			return err
		}
		l.connections = append(l.connections, conn)
	}
	return nil
}

func (l *loadGenerator) close() {
	for _, conn := range l.connections {
		conn.Close()
	}
}

// opFactory returns a factory that builds the request function of each client. The requests mirror
// those of "metactl bench", using the target's message types.
func (l *loadGenerator) opFactory() (func(int) loadgen.Op, error) {
	names := loadgen.NewKeyGenerator("metactl-bench/", l.keys)
	first := names.Append(nil, 0)
	method, encoded, minSize := "", []byte(nil), 0
	var err error
	switch {
	case l.target == "etcd" && l.op == "put":
		method = "/etcdserverpb.KV/Put"
		encoded, err = proto.Marshal(&pb.PutRequest{Key: first, Value: loadgen.RandomValue(l.valueSize)})
	case l.target == "etcd" && l.op == "range":
		method, minSize = "/etcdserverpb.KV/Range", l.valueSize
		encoded, err = proto.Marshal(&pb.RangeRequest{Key: first})
	case l.target == "empty":
		method = healthpb.Health_Check_FullMethodName
		encoded, err = proto.Marshal(&healthpb.HealthCheckRequest{Service: string(first)})
	default:
		err = fmt.Errorf("no load %s on %s", l.op, l.target)
	}
	if err != nil {
		return nil, err
	}
	template, err := loadgen.NewRequestTemplate(encoded, first)
	if err != nil {
		return nil, err
	}
	return func(client int) loadgen.Op {
		random := rand.New(rand.NewPCG(rand.Uint64(), uint64(client)))
		conn := l.connections[client%len(l.connections)]
		var key []byte
		var resp loadgen.Response
		return func(ctx context.Context, n uint64) error {
			if !l.sequential {
				n = random.Uint64()
			}
			key = names.Append(key[:0], n%l.keys)
			if err := loadgen.Call(ctx, conn, method, template.Fill(key), &resp); err != nil {
				return err
			}
			if resp.Size < minSize {
				return errMissingKey
			}
			return nil
		}
	}, nil
}

var errMissingKey = errors.New("the key is not there")
