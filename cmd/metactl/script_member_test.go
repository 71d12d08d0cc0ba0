package main

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

// realMember is a cluster of one real member, with a client of it.
type realMember struct {
	addr   string
	client *client.Client
	// stop ends the member before the end of the test.
	stop func()
}

func startMember(t *testing.T) (*realMember, error) {
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir = "m1", t.TempDir()
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger, cfg.MinFreeDisk = slog.New(slog.DiscardHandler), 0
	cfg.SuspectAfter, cfg.DownAfter = time.Minute, 2*time.Minute
	member, err := server.Start(cfg)
	if err != nil {
		return nil, err
	}
	c, err := client.New(client.Config{Endpoints: []string{member.GRPCAddr()}})
	if err != nil {
		return nil, errors.Join(err, member.Close())
	}
	stop := sync.OnceFunc(func() {
		c.Close()
		_ = member.Close()
	})
	t.Cleanup(stop)
	return &realMember{addr: member.GRPCAddr(), client: c, stop: stop}, member.WaitReady(t.Context())
}

func (m *realMember) endpoints() string { return m.addr }

// keys returns all keys of the key-value store.
func (m *realMember) keys(t *testing.T) (keys []string) {
	t.Helper()
	resp, err := m.client.Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		t.Error(err)
	}
	for _, kv := range resp.GetKvs() {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// startRealMember starts a real member with one datanode, for the rest of a transcript.
func (s *scriptEnv) startRealMember(ts *testscript.TestScript, _ bool, _ []string) {
	member, err := startMember(s.t)
	ts.Check(err)
	ts.Defer(member.stop)
	s.client, s.node = member.client, clienttest.StartDatanode(s.t, member.client, 1)
	ts.Defer(s.node.Stop)
	ts.Setenv("METACTL_ENDPOINTS", member.addr)
}

// create creates a table on the member of startRealMember.
func (s *scriptEnv) create(ts *testscript.TestScript, _ bool, args []string) {
	_, err := clienttest.CreateTable(s.t.Context(), s.client, map[uint64]*clienttest.Datanode{1: s.node}, clienttest.HashTable(args[0], 2, 1))
	ts.Check(err)
}

// upgradeNode restarts the datanode with the abilities to alter tables and to expire rows. It keeps
// its replicas, but can't create more.
func (s *scriptEnv) upgradeNode(ts *testscript.TestScript, _ bool, _ []string) {
	s.node.Stop()
	s.startHeartbeats(ts, client.HeartbeatConfig{
		Keeper: client.NewRegionKeeper(),
		Peer:   &metasrvpb.Peer{Id: 1, Addr: "127.0.0.1:10001"},
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: "storage-1",
			Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER, metasrvpb.Ability_ABILITY_TTL},
		},
		Collect: func(context.Context) (report client.HeartbeatReport, _ error) {
			for region, replica := range s.node.Replicas() {
				report.RegionStats = append(report.RegionStats, &metasrvpb.RegionStat{RegionId: region, ReplicaId: replica, LeaderEpoch: 1, ConfVersion: 1})
			}
			return report, nil
		},
	})
}

// startNewProgram starts a datanode that supports the data versions 1 and 2. It first waits until
// the new cluster has the version that records them.
func (s *scriptEnv) startNewProgram(ts *testscript.TestScript, _ bool, args []string) {
	for {
		resp, err := s.client.Cluster().GetDataVersions(s.t.Context(), &metasrvpb.GetDataVersionsRequest{})
		ts.Check(err)
		if resp.Paused == "" {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	id, err := strconv.ParseUint(args[0], 10, 64)
	ts.Check(err)
	s.startHeartbeats(ts, client.HeartbeatConfig{
		Peer:     &metasrvpb.Peer{Id: id, Addr: "127.0.0.1:1000" + args[0]},
		NodeInfo: &metasrvpb.NodeInfo{Build: "v2/0a1b", DataVersions: &metasrvpb.DataVersionRange{Lowest: 1, Highest: 2}},
		Collect:  func(context.Context) (client.HeartbeatReport, error) { return client.HeartbeatReport{}, nil },
	})
}

// startHeartbeats runs a node for the rest of a transcript, and waits until it is registered.
func (s *scriptEnv) startHeartbeats(ts *testscript.TestScript, cfg client.HeartbeatConfig) {
	registered := make(chan struct{})
	announce := sync.OnceFunc(func() { close(registered) })
	cfg.OnRegistered = func(uint64) { announce() }
	task := client.NewHeartbeatTask(s.client, cfg)
	ctx, cancel := context.WithCancelCause(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { cancel(task.Run(ctx)) })
	ts.Defer(running.Wait)
	ts.Defer(func() { cancel(nil) })
	select {
	case <-registered:
	case <-ctx.Done():
		ts.Check(context.Cause(ctx))
	}
}

// hold takes locks on the member of startRealMember, for a holder named worker.
func (s *scriptEnv) hold(ts *testscript.TestScript, _ bool, names []string) {
	holder, err := s.client.OpenHolder(s.t.Context(), client.HolderConfig{Name: "worker", TTL: time.Minute})
	ts.Check(err)
	ts.Defer(func() { _ = holder.Close(s.t.Context()) })
	for _, name := range names {
		_, err := holder.Lock(s.t.Context(), name)
		ts.Check(err)
	}
}
