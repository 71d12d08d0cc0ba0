package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// refuseMinInSync fails the creation of each table that has a minimum of in-sync replicas.
func refuseMinInSync(refusal error) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			if table, _ := req.(*metasrvpb.CreateRequest); table.GetMinInSyncReplicas() > 0 {
				return datanode.ToGRPC(refusal)
			}
			return invoke(ctx, method, req, reply, conn, options...)
		})
}

func TestCreateOmitsTheMinimumOnlyDuringAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, dir := new(memnet.Net).Host(memberAddr), t.TempDir()
		startMember(t, host, dir)
		for id := range metasrv.NodeID(3) {
			startDatanode(t, host, dir, id+1)
		}
		for refusal, want := range map[*metasrv.Error]error{
			metasrv.ErrNodeLacksAbility: nil,
			metasrv.ErrClusterVersion:   nil,
			metasrv.ErrTooFewDatanodes:  metasrv.ErrTooFewDatanodes,
		} {
			cfg := clientConfig(host)
			cfg.DialOptions = append(cfg.DialOptions, refuseMinInSync(refusal))
			db, err := replicated.NewClient(cfg, dialOptions(host)...)
			must(t, err)
			if err := request(t.Context(), db, 0, []string{"create", refusal.Reason}); !errors.Is(err, want) {
				t.Errorf("after %s: got %v, want %v", refusal.Reason, err, want)
			}
			must(t, db.Close())
		}
	})
}
