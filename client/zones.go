package client

import (
	"context"
	"sync"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Zones caches the label "zone" of each datanode, for ReadPolicy.Near. The zero value is an empty
// cache. It is safe for concurrent use.
type Zones struct {
	mu     sync.RWMutex
	byNode map[metasrv.NodeID]string
}

// Of returns the zone of a datanode, or "" if it is unknown. It never waits for metasrv.
func (z *Zones) Of(node metasrv.NodeID) string {
	z.mu.RLock()
	defer z.mu.RUnlock()
	return z.byNode[node]
}

// Run keeps the cache up to date. It returns as Client.WatchNodes does. While metasrv is down, the
// cache keeps the last known zones.
func (z *Zones) Run(ctx context.Context, c *Client) error {
	return c.WatchNodes(ctx, &metasrvpb.WatchNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE}, z.apply)
}

func (z *Zones) apply(u Update[*metasrvpb.NodeEvent]) error {
	z.mu.Lock()
	defer z.mu.Unlock()
	if u.Begins {
		z.byNode = map[metasrv.NodeID]string{}
	}
	for _, e := range u.Events {
		if n := e.GetRegistered(); n != nil {
			z.byNode[metasrv.NodeID(n.GetPeer().GetId())] = n.GetInfo().GetLabels()["zone"]
		} else {
			delete(z.byNode, metasrv.NodeID(e.GetRemoved().GetPeer().GetId()))
		}
	}
	return nil
}
