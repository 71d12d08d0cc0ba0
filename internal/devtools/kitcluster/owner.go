package kitcluster

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// KeysLedBy returns one key with the given prefix for each region that a datanode leads.
func (c *Cluster) KeysLedBy(ctx context.Context, node int, prefix string) ([]string, error) {
	routes := client.NewRouteCache(c.Client.Metasrv())
	route, err := routes.Fresh(ctx, frontend.TableName(Table))
	if err != nil {
		return nil, err
	}
	partitioner, err := route.Partitioner()
	if err != nil {
		return nil, err
	}
	var keys []string
	for n, seen := 0, map[int]bool{}; len(seen) < len(route.Regions); n++ {
		key := fmt.Sprint(prefix, n)
		i, err := partitioner.Find(frontend.Key(key)...)
		if err != nil {
			return nil, err
		}
		if !seen[i] && int(route.Regions[i].Leader.NodeID) == node+1 {
			keys = append(keys, key)
		}
		seen[i] = true
	}
	return keys, nil
}

// Drain moves all replicas off a datanode, and waits until that is done.
func (c *Cluster) Drain(ctx context.Context, node int) error {
	resp, err := c.Client.Metasrv().Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: uint64(node + 1)}},
	})
	if err != nil {
		return err
	}
	return c.AwaitProcedure(ctx, resp.GetProcedure().GetProcedureId())
}

// Undrain lets a datanode get replicas again.
func (c *Cluster) Undrain(ctx context.Context, node int) error {
	_, err := c.Client.Metasrv().Cluster().UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: uint64(node + 1)})
	return err
}
