// Command node is one node of a map in memory, which dragonboat replicates with a synced log. It
// serves package dragonmap's client until it is killed.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"strings"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"

	"github.com/metasrv/metasrv/bench/internal/dragonmap"
)

const putTimeout = 10 * time.Second

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "dragonmap:", err)
		os.Exit(1)
	}
}

func run() error {
	id := flag.Uint64("id", 1, "the position of this node in -peers, from 1")
	peers := flag.String("peers", "", "the raft addresses of all nodes, separated by commas")
	addr := flag.String("addr", "", "the address for clients")
	dir := flag.String("dir", "", "the data folder")
	useTan := flag.Bool("tan", false, "keep the log in tan, not in Pebble; both sync")
	workers := flag.Uint64("workers", 1, "the workers that write the log; the shards of a worker share their syncs in Pebble")
	appliers := flag.Uint64("appliers", 1, "the workers that apply entries")
	flag.Parse()
	members := map[uint64]string{}
	for i, peer := range strings.Split(*peers, ",") {
		members[uint64(i+1)] = peer
	}
	cfg := config.NodeHostConfig{NodeHostDir: *dir, RaftAddress: members[*id], RTTMillisecond: 100}
	cfg.Expert.Engine = config.GetDefaultEngineConfig()
	cfg.Expert.Engine.ExecShards = *workers
	cfg.Expert.Engine.ApplyShards = *appliers
	cfg.Expert.LogDB = config.GetDefaultLogDBConfig()
	cfg.Expert.LogDB.Shards = *workers
	if *useTan {
		cfg.Expert.LogDBFactory = tan.Factory
	}
	host, err := dragonboat.NewNodeHost(cfg)
	if err != nil {
		return err
	}
	defer host.Close()
	for shard := uint64(1); shard <= dragonmap.Shards; shard++ {
		replica := config.Config{
			ShardID: shard, ReplicaID: *id, HeartbeatRTT: 2, ElectionRTT: 20, CheckQuorum: true, SnapshotEntries: 200_000, CompactionOverhead: 10_000,
		}
		if err := host.StartReplica(members, false, newStore, replica); err != nil {
			return err
		}
	}
	if err := rpc.Register(&Node{id: *id, host: host}); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", *addr)
	if err != nil {
		return err
	}
	rpc.Accept(listener)
	return nil
}

// Node has the methods that clients call.
type Node struct {
	id   uint64
	host *dragonboat.NodeHost
}

// Put returns when a majority has synced the write, and this node has applied it. It uses no
// session, so dragonboat would apply a repeated write twice.
func (n *Node) Put(put dragonmap.Put, _ *struct{}) error {
	ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
	defer cancel()
	_, err := n.host.SyncPropose(ctx, n.host.GetNoOPSession(put.Shard), encodePut(put.Key, put.Value))
	return err
}

// Lead returns nil if this node leads the shard. Otherwise it asks for the leadership.
func (n *Node) Lead(shard uint64, _ *struct{}) error {
	leader, _, _, err := n.host.GetLeaderID(shard)
	if err != nil || leader == n.id {
		return err
	}
	if err := n.host.RequestLeaderTransfer(shard, n.id); err != nil {
		return err
	}
	return fmt.Errorf("node %d doesn't lead shard %d", n.id, shard)
}
