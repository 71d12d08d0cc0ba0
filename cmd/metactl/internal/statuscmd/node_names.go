package statuscmd

import (
	"context"
	"sync"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// nodeNames lists the nodes at the first lookup, so a status that mentions no node costs no call.
// If the call fails or is slow, the status has only the ids.
func nodeNames(ctx context.Context, env *ctl.Env) mention.NodeNames {
	nameByID := sync.OnceValue(func() map[uint64]string {
		ctx, cancel := context.WithTimeout(ctx, env.Timeout/4)
		defer cancel()
		names := map[uint64]string{}
		_ = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
			list, err := c.ListNodes(ctx, &metasrvpb.ListNodesRequest{})
			for _, n := range list.GetNodes() {
				names[n.GetPeer().GetId()] = describe.NodeName(n)
			}
			return err
		})
		return names
	})
	return func(id uint64) string { return nameByID()[id] }
}
