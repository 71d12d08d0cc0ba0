package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/devtools/zones"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// settleTime lets a new member catch up, and adapt its timeouts to the round trip.
const settleTime = 3 * time.Second

// zonesCluster is a cluster of metasrv or etcd with one member in each zone.
type zonesCluster struct {
	*zonesComparison
	roundTrip time.Duration
	network   *hosts.Network
	store     *cluster
	// datanodes and operator are nil unless the cluster has the kit's table.
	datanodes []*proc.Process
	operator  *replicated.Client
}

func dialFrom(host *hosts.Host) []grpc.DialOption {
	return []grpc.DialOption{zones.DialFrom(host), grpc.WithTransportCredentials(insecure.NewCredentials())}
}

// start starts the processes. close must follow, also after an error.
func (z *zonesCluster) start(ctx context.Context, store storeDriver) error {
	z.network = hosts.New(0)
	topology, err := zones.NewTopology(z.network, clusterSize, kitcluster.Size, z.roundTrip)
	if err != nil {
		return err
	}
	if z.store, err = startCluster(ctx, &cluster{storeDriver: store, topology: &topology}, zones.MemoryDir()); err != nil {
		return err
	}
	if !z.isEtcd() && slices.ContainsFunc(z.rows, func(row zonesRow) bool { return row.needsTable }) {
		if err := z.startTable(ctx); err != nil {
			return fmt.Errorf("start the kit's table: %w", err)
		}
	}
	loadgen.Sleep(ctx, settleTime)
	return ctx.Err()
}

func (z *zonesCluster) isEtcd() bool {
	_, is := z.store.storeDriver.(etcdDriver)
	return is
}

// startTable starts a datanode in each zone, and creates a table of one region.
func (z *zonesCluster) startTable(ctx context.Context) (err error) {
	for i, host := range z.store.topology.Datanodes {
		cmd := zones.DatanodeCommand(filepath.Join(z.bin, "kv"), host, i+1, filepath.Join(z.store.dir, host.Name), "-metasrv", strings.Join(z.store.client, ","))
		p, err := proc.Start(cmd, proc.Config{Dir: z.store.dir, Name: host.Name, Start: func() error { return host.Start(cmd) }})
		if err != nil {
			return err
		}
		z.datanodes = append(z.datanodes, p)
	}
	options := dialFrom(z.store.topology.Operator)
	if z.operator, err = replicated.NewClient(client.Config{Endpoints: z.store.client, DialOptions: options}, options...); err != nil {
		return err
	}
	table := frontend.KeyValueTable(kitcluster.Table, 1, kitcluster.Size)
	table.MinInSyncReplicas = 2
	// The creation fails until all datanodes have registered.
	return retry(ctx, z.datanodes, func(ctx context.Context) error { return z.operator.CreateTable(ctx, table) })
}

// awaitRegionLeader waits until all replicas are in sync, and returns the host of their leader.
func (z *zonesCluster) awaitRegionLeader(ctx context.Context) (host *hosts.Host, err error) {
	err = retry(ctx, z.datanodes, func(ctx context.Context) error {
		response, err := z.operator.Metasrv().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
		if err != nil {
			return err
		}
		if err := kitcluster.CheckRegions(response.GetRegions(), kitcluster.Size); err != nil {
			return err
		}
		for _, region := range response.GetRegions() {
			for _, replica := range region.GetReplicas() {
				if replica.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
					host = z.store.topology.Datanodes[replica.GetPeer().GetId()-1]
					return nil
				}
			}
		}
		return errors.New("the region has no leader")
	})
	return host, err
}

func (z *zonesCluster) close() {
	if z.operator != nil {
		_ = z.operator.Close()
	}
	for _, p := range z.datanodes {
		p.Kill()
	}
	if z.store != nil {
		z.store.close()
	}
	_ = z.network.Close()
}
