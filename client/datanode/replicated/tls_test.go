package replicated

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/nodetls"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

func tlsFlags(files certs.Files, more ...string) []string {
	return append(more, "-cacert", files.TrustedCA, "-cert", files.Cert, "-key", files.Key)
}

func configFromFlags(t *testing.T, args ...[]string) *Config {
	t.Helper()
	cfg, flags := &Config{}, flag.NewFlagSet("", flag.ContinueOnError)
	cfg.RegisterFlags(flags)
	cfg.RegisterTLSFlags(flags)
	if err := flags.Parse(slices.Concat(args...)); err != nil {
		t.Fatal(err)
	}
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	return cfg
}

// callEachMethod sends an empty request to each method of a service, and returns the status codes.
func callEachMethod(t *testing.T, addr string, dialer nodetls.Dialer, service grpc.ServiceDesc) map[string]codes.Code {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, dialer.Options()...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	got := map[string]codes.Code{}
	call := func(method string) {
		got[method] = status.Code(conn.Invoke(t.Context(), "/"+service.ServiceName+"/"+method, &emptypb.Empty{}, &emptypb.Empty{}))
	}
	for _, method := range service.Methods {
		call(method.MethodName)
	}
	for _, stream := range service.Streams {
		call(stream.StreamName)
	}
	return got
}

func TestTLSRolesOfEachMethod(t *testing.T) {
	ca := certstest.New(t)
	cfg := configFromFlags(t, tlsFlags(ca.Node("dn", "datanode"), "-addr", "127.0.0.1:1"))
	if err := cfg.secureDatanode(); err != nil {
		t.Fatal(err)
	}
	if cfg.Metasrv.TLS != cfg.TLS.Files {
		t.Errorf("the connections to metasrv use %v", cfg.Metasrv.TLS)
	}
	s := grpc.NewServer(cfg.ServerOptions...)
	datanodepb.RegisterDatanodeServer(s, datanodepb.UnimplementedDatanodeServer{})
	datanodepb.RegisterReplicationServer(s, datanodepb.UnimplementedReplicationServer{})
	datanodepb.RegisterBackupServer(s, datanodepb.UnimplementedBackupServer{})
	addr := certstest.Serve(t, s)
	foreign := certstest.New(t).Node("dn", "datanode")
	foreign.TrustedCA = cfg.TLS.Files.TrustedCA

	const served, denied, disconnected = codes.Unimplemented, codes.PermissionDenied, codes.Unavailable
	for caller, test := range map[string]struct {
		files                         certs.Files
		datanode, replication, backup codes.Code
	}{
		"datanode":       {ca.Node("peer", "datanode"), served, served, denied},
		"frontend":       {ca.Client("f", "frontend"), served, denied, denied},
		"admin":          {ca.Client("a", "admin"), served, denied, served},
		"operator":       {ca.Client("o", "operator"), denied, denied, denied},
		"reader":         {ca.Client("r", "reader"), denied, denied, denied},
		"member":         {ca.Member("m"), denied, denied, denied},
		"another CA":     {foreign, disconnected, disconnected, disconnected},
		"no certificate": {certs.Files{TrustedCA: foreign.TrustedCA}, disconnected, disconnected, disconnected},
		"plaintext":      {certs.Files{}, disconnected, disconnected, disconnected},
	} {
		var dialer nodetls.Dialer
		if !test.files.IsZero() {
			dialer.Store = certstest.Open(t, test.files)
		}
		check := func(service grpc.ServiceDesc, want codes.Code) {
			for method, got := range callEachMethod(t, addr, dialer, service) {
				if got != want {
					t.Errorf("%s calls %s: got %v, want %v", caller, method, got, want)
				}
			}
		}
		check(datanodepb.Datanode_ServiceDesc, test.datanode)
		check(datanodepb.Replication_ServiceDesc, test.replication)
		check(datanodepb.Backup_ServiceDesc, test.backup)
	}
}

func TestTLSMistakesStopADatanode(t *testing.T) {
	ca := certstest.New(t)
	files := ca.Node("dn", "datanode")
	for _, test := range []struct {
		flags []string
		want  string
	}{
		{[]string{"-allow-plaintext"}, "needs -cacert, -cert and -key"},
		{[]string{"-cert", files.Cert, "-key", files.Key}, "needs -cacert, -cert and -key"},
		{tlsFlags(ca.Client("c", "datanode")), "for clients only"},
		{tlsFlags(ca.Node("f", "frontend")), "needs the role datanode"},
		{tlsFlags(files, "-addr", "127.0.0.9:1"), "--host 127.0.0.9"},
	} {
		err := configFromFlags(t, []string{"-addr", "127.0.0.1:1"}, test.flags).secureDatanode()
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v: got %v, want %q", test.flags, err, test.want)
		}
	}
}

// Released programs define such flags themselves, and use TLS only for metasrv.
func TestTLSIsOptIn(t *testing.T) {
	cfg, flags := Config{}, flag.NewFlagSet("", flag.ContinueOnError)
	cfg.RegisterFlags(flags)
	for _, name := range []string{"cacert", "cert", "key", "allow-plaintext"} {
		if flags.Lookup(name) != nil {
			t.Errorf("RegisterFlags defines -%s", name)
		}
	}
	cfg.Metasrv.TLS = certstest.New(t).Node("dn", "datanode")
	if err := cfg.secureDatanode(); err != nil || cfg.ServerOptions != nil || cfg.DialOptions != nil {
		t.Errorf("got %v, with the options %v and %v", err, cfg.ServerOptions, cfg.DialOptions)
	}
}

// The test follows docs/tls.md. Each write needs both datanodes, so it also tests replication.
func TestTLSSwitchOfARunningCluster(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	addrs, err := ports.ReserveAddrs(2)
	must(err)
	ca, cfg := certstest.New(t), membertest.SocketConfig(t)
	cfg.TLS, cfg.AllowPlaintext, cfg.HeartbeatInterval = ca.Member(cfg.NodeID), true, 200*time.Millisecond
	member := membertest.Start(t, cfg)

	common, dirs := []string{"-metasrv", member.GRPCAddr()}, []string{t.TempDir(), t.TempDir()}
	start := func(node int, flags []string) (stop func()) {
		return runUntilStopped(t, configFromFlags(t, common, flags, []string{"-id", fmt.Sprint(node + 1), "-addr", addrs[node], "-dir", dirs[node]}))
	}
	connect := func(flags []string) *Client {
		var own ClientConfig
		set := flag.NewFlagSet("frontend", flag.ContinueOnError)
		own.RegisterFlags(set)
		must(set.Parse(slices.Concat(common, flags)))
		db, err := own.NewClient()
		must(err)
		t.Cleanup(func() { db.Close() })
		return db
	}
	writes := 0
	write := func(db *Client) {
		t.Helper()
		writes++
		if got, err := db.Write(t.Context(), "t", "k", nil); string(got) != fmt.Sprint(writes) {
			t.Fatalf("write %d: got %q, %v", writes, got, err)
		}
	}
	nodeCert, frontendCert := ca.Node("dn", "datanode"), ca.Client("f", "frontend")
	plain, switching := connect(nil), connect(tlsFlags(frontendCert, "-allow-plaintext"))
	stops := []func(){start(0, nil), start(1, nil)}
	table := frontend.KeyValueTable("t", 1, 2)
	table.MinInSyncReplicas = 2
	must(switching.CreateTable(t.Context(), table))

	for node, stop := range stops {
		stop()
		stops[node] = start(node, tlsFlags(nodeCert, "-allow-plaintext"))
		write(plain)
		write(switching)
	}
	for node, stop := range stops {
		stop()
		start(node, tlsFlags(nodeCert))
		write(connect(tlsFlags(frontendCert)))
	}
	if _, err := connect(tlsFlags(ca.Client("r", "reader"))).Read(t.Context(), "t", "k", nil); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a reader got %v", err)
	}
}

func runUntilStopped(t *testing.T, cfg *Config) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, *cfg, func(datanode.ReplicaInfo) counters { return counters{} }); err != nil {
			t.Errorf("node %d: %v", cfg.ID, err)
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}
