package server

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

const originalHost, copyHost, thirdHost, nodeHost = "10.0.0.1", "10.0.1.1", "10.0.2.1", "10.0.3.1"

// sideBySide has a running cluster of one member, on a simulated network.
type sideBySide struct {
	t        *testing.T
	net      memnet.Net
	original *Server
}

func simulateSideBySide(t *testing.T, test func(t *testing.T, s *sideBySide)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &sideBySide{t: t}
		s.original = s.start(s.config(originalHost))
		test(t, s)
	})
}

func (s *sideBySide) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sideBySide) config(ip string) Config {
	host := s.net.Host(ip)
	cfg := Default()
	cfg.NodeID = "m1"
	cfg.DataDir = s.t.TempDir()
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.GRPCAddr = ip + ":1"
	cfg.RaftAddr = ip + ":2"
	cfg.HTTPAddr = ip + ":3"
	cfg.Network = host
	cfg.Listen = host.Listen
	cfg.Insecure = true
	return cfg
}

func (s *sideBySide) open(cfg Config) *Server {
	s.t.Helper()
	member, err := Start(cfg)
	s.must(err)
	s.t.Cleanup(func() { _ = member.Close() })
	return member
}

func (s *sideBySide) start(cfg Config) *Server {
	s.t.Helper()
	member := s.open(cfg)
	s.must(member.WaitReady(s.t.Context()))
	time.Sleep(3 * time.Second) // until the cluster has its version
	return member
}

// restore restores a backup of from into the folder of cfg.
func (s *sideBySide) restore(from *Server, cfg *Config) (raftfsm.StateSummary, error) {
	var backup bytes.Buffer
	s.must(from.Node().Snapshot().Write(&backup))
	return RestoreFrom(cfg, &backup, "backup")
}

// startCopy starts a copy of the original on copyHost.
func (s *sideBySide) startCopy(rehearsal bool, change ...func(*Config)) *Server {
	s.t.Helper()
	cfg := s.config(copyHost)
	cfg.Rehearsal = rehearsal
	_, err := s.restore(s.original, &cfg)
	s.must(err)
	cfg.Rehearsal = false // the state has the mark
	for _, f := range change {
		f(&cfg)
	}
	return s.start(cfg)
}

func (s *sideBySide) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(s.net.Host(nodeHost).Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
}

// register sends the first heartbeat of datanode 1.
func (s *sideBySide) register(member *Server, store uint64, rehearsal *bool) error {
	conn, err := grpc.NewClient("passthrough:///"+member.GRPCAddr(), s.dialOptions()...)
	s.must(err)
	defer func() { s.must(conn.Close()) }()
	stream, err := metasrvpb.NewHeartbeatClient(conn).Heartbeat(s.t.Context())
	s.must(err)
	info := &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: 1, StorageUuid: "disk", KeepsLeases: true, SharedStoreId: store}
	if store != 0 {
		info.Abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE}
	}
	s.must(stream.Send(&metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1, Addr: nodeHost + ":1"}, Sequence: 1, Node: info, Rehearsal: rehearsal}))
	_, err = stream.Recv()
	return err
}

func TestRestoreBesideRunningClusterWarns(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		cfg := s.config(copyHost)
		found, err := s.restore(s.original, &cfg)
		if err != nil || !contains(strings.Join(found.Warnings, ""), "still runs, on m1", "--rehearsal") {
			t.Errorf("got the warnings %q, and %v", found.Warnings, err)
		}
	})
}

func TestRestoreOfStoppedClusterDoesNotWarn(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		s.net.Cut(originalHost)
		cfg := s.config(copyHost)
		if found, err := s.restore(s.original, &cfg); err != nil || len(found.Warnings) > 0 {
			t.Errorf("got the warnings %q, and %v", found.Warnings, err)
		}
	})
}

// dialLog is a network that records the addresses that it dials.
type dialLog struct {
	*memnet.Host
	dialled chan string
}

func (d dialLog) Dial(ctx context.Context, addr string) (net.Conn, error) {
	select {
	case d.dialled <- addr:
	default:
	}
	return d.Host.Dial(ctx, addr)
}

// The rehearsal runs with a copy of the original's settings.
func TestRehearsalDialsNoOldMember(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		network := dialLog{s.net.Host(copyHost), make(chan string, 1)}
		cfg := s.config(copyHost)
		cfg.Network = network
		cfg.Rehearsal = true
		cfg.InitialCluster = []raftfsm.Server{{ID: "m1", RaftAddr: originalHost + ":2"}}
		cfg.InitialClusterState = raftfsm.ClusterNew
		_, err := s.restore(s.original, &cfg)
		s.must(err)
		s.start(cfg)
		time.Sleep(15 * time.Second)
		if len(network.dialled) > 0 {
			t.Errorf("the rehearsal has dialled %s", <-network.dialled)
		}
	})
}

func TestRehearsalRefusesRaftAddressOfSilentMember(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		s.net.Cut(originalHost)
		cfg := s.config(copyHost)
		cfg.Rehearsal = true
		cfg.AdvertiseRaftAddr = originalHost + ":2"
		if _, err := s.restore(s.original, &cfg); err == nil || !contains(err.Error(), "its own addresses") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestRehearsalDoesNotStartWithAddressOfOriginal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		cfg := s.config(copyHost)
		cfg.Rehearsal = true
		_, err := s.restore(s.original, &cfg)
		s.must(err)
		withGRPC := cfg
		withGRPC.AdvertiseGRPCAddr = originalHost + ":1"
		withRaft := cfg
		withRaft.AdvertiseRaftAddr = originalHost + ":2"
		for _, copied := range []Config{withGRPC, withRaft} {
			if _, err := Start(copied); err == nil || !contains(err.Error(), "advertises "+originalHost) {
				t.Errorf("got %v, want a refusal", err)
			}
		}
	})
}

// A member of any release ends for ever if a peer of its cluster names a later generation.
func TestRehearsalNamesNoGenerationToMembers(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		s.startCopy(true)
		host := s.net.Host(thirdHost)
		peers := peernet.NewClient(func(ctx context.Context, addr string) (net.Conn, error) { return peernet.DialPeer(ctx, host, addr) }, time.Second)
		defer peers.Close()
		response, err := peers.Call(t.Context(), copyHost+":2", &peerpb.Request{Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{MemberId: "m2"}}})
		if h := response.GetHistory(); err != nil || h.GetGeneration() != 0 || !h.GetRehearsal() {
			t.Errorf("got %v, %v", h, err)
		}
	})
}

func TestEmptyMemberDoesNotJoinRehearsal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		s.startCopy(true)
		cfg := s.config(thirdHost)
		cfg.NodeID = "m2"
		cfg.InitialClusterState = raftfsm.ClusterAuto
		cfg.InitialCluster = []raftfsm.Server{{ID: "m1", RaftAddr: copyHost + ":2"}, {ID: "m2", RaftAddr: thirdHost + ":2"}}
		empty := s.open(cfg)
		time.Sleep(10 * time.Second)
		if got := empty.Node().Status().Waiting; !contains(got, "rehearsal") {
			t.Errorf("the member waits for %q", got)
		}
	})
}

func TestRehearsalForgetsAddressesOfNodes(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		s.must(s.register(s.original, 0, nil))
		record, err := heartbeat.Node(s.startCopy(true).member.View(), 1)
		if addr := record.GetPeer().GetAddr(); addr != "node-1.invalid:1" {
			t.Errorf("the node has the address %q (%v)", addr, err)
		}
	})
}

func TestNodesOfRehearsalAndOriginalStayApart(t *testing.T) {
	for name, c := range map[string]struct {
		toRehearsal bool
		store       uint64
		rehearsal   *bool
		refusal     string
	}{
		"a new process":                {true, 0, nil, ""},
		"a node of the original":       {true, 0, new(false), "belongs to the original"},
		"a node of the rehearsal":      {false, 0, new(true), "is no rehearsal"},
		"the real store":               {true, 7, new(false), "needs a copy of its shared store"},
		"a store of a release":         {true, 7, nil, "needs a copy of its shared store"},
		"a marked store":               {true, 7, new(true), ""},
		"a marked store, the original": {false, 7, new(true), "is no rehearsal"},
	} {
		t.Run(name, func(t *testing.T) {
			simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
				member := s.original
				if c.toRehearsal {
					member = s.startCopy(true)
				}
				err := s.register(member, c.store, c.rehearsal)
				if (err == nil) != (c.refusal == "") || err != nil && (client.Reason(err) != metasrv.ErrNotReady.Reason || !contains(err.Error(), c.refusal)) {
					t.Errorf("got %v, want NOT_READY with %q", err, c.refusal)
				}
			})
		})
	}
}

func TestClientOfOriginalIgnoresRehearsal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		c, err := client.New(client.Config{Endpoints: []string{originalHost + ":1", copyHost + ":1"}, DialOptions: s.dialOptions()})
		s.must(err)
		defer func() { s.must(c.Close()) }()
		_, err = c.Cluster().Status(t.Context(), &metasrvpb.StatusRequest{})
		s.must(err)
		s.startCopy(true)
		s.must(s.original.Close())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := c.Cluster().Status(ctx, &metasrvpb.StatusRequest{}); err == nil || c.IncarnationStamp("") != nil {
			t.Errorf("the client has adopted the rehearsal: %v", err)
		}
	})
}

// backUpBeside runs a copy with the original's location of backups, and returns the files in it.
func (s *sideBySide) backUpBeside(rehearsal bool) (before, after []string) {
	dir := s.t.TempDir()
	keepOne := func(cfg *Config) { cfg.Backups = Backups{To: dir, Interval: 2 * time.Second, Retain: 1} }
	cfg := s.original.cfg
	keepOne(&cfg)
	s.must(s.original.Close())
	s.original = s.start(cfg)
	s.must(s.original.Close())
	before, err := filepath.Glob(filepath.Join(dir, "*"))
	if len(before) != 1 {
		s.t.Fatalf("the original has saved %q (%v)", before, err)
	}
	s.startCopy(rehearsal, keepOne)
	time.Sleep(5 * time.Second)
	after, err = filepath.Glob(filepath.Join(dir, "*"))
	s.must(err)
	return before, after
}

func TestRehearsalLeavesScheduledBackupsAlone(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		if before, after := s.backUpBeside(true); !slices.Equal(before, after) {
			t.Errorf("the backups were %q, and are %q", before, after)
		}
	})
}

func TestRestoredCopyDeletesNoBackupOfOriginal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		if before, after := s.backUpBeside(false); len(after) != 2 || !slices.Contains(after, before[0]) {
			t.Errorf("the backups were %q, and are %q", before, after)
		}
	})
}

// advisesPlatform reports whether a copy with the original's webhook would call it.
func (s *sideBySide) advisesPlatform(rehearsal bool) bool {
	secret := filepath.Join(s.t.TempDir(), "secret")
	s.must(os.WriteFile(secret, []byte("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"), 0o600))
	member := s.startCopy(rehearsal, func(cfg *Config) {
		cfg.PlatformURL = "http://" + thirdHost + ":80"
		cfg.PlatformSecretFile = secret
		cfg.DialPlatform = s.net.Host(copyHost).Dial
	})
	time.Sleep(10 * time.Second)
	return !contains(strings.Join(member.member.Term().Capacity.Status().GetHeldBack(), ""), "the platform gets no advice")
}

func TestRehearsalHasNoPlatform(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		if s.advisesPlatform(true) {
			t.Error("the rehearsal advises the platform")
		}
	})
}

func TestRestoredClusterKeepsItsPlatform(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		if !s.advisesPlatform(false) {
			t.Error("the restored cluster doesn't advise the platform")
		}
	})
}

func TestRehearsalHasNotice(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		if got := health.Texts(s.startCopy(true).monitor.Notices(time.Now())); !slices.Contains(got, health.Rehearsal().String()) {
			t.Errorf("the notices are %q", got)
		}
	})
}

func TestRestoreRemovesMarkOfRehearsal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		cfg := s.config(thirdHost)
		_, err := s.restore(s.startCopy(true), &cfg)
		s.must(err)
		if machine.IsRehearsal(s.start(cfg).member.View()) {
			t.Error("the restored cluster is a rehearsal")
		}
	})
}

func TestRecoveryKeepsMarkOfRehearsal(t *testing.T) {
	simulateSideBySide(t, func(t *testing.T, s *sideBySide) {
		rehearsal := s.startCopy(true)
		s.must(rehearsal.Close())
		cfg := rehearsal.cfg
		_, _, err := Recover(&cfg, func(raftfsm.StateSummary) error { return nil })
		s.must(err)
		if !machine.IsRehearsal(s.start(cfg).member.View()) {
			t.Error("the recovered cluster is no rehearsal")
		}
	})
}
