package statuscmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// downDatanode is a datanode that is down. Its JSON form is part of the output.
type downDatanode struct {
	ID      uint64 `json:"id,string"`
	Name    string `json:"name,omitempty"`
	Addr    string `json:"addr"`
	Drained bool   `json:"drained,omitempty"`
	// shownName is Name as messages show it.
	shownName string
}

// listDownDatanodes asks the metasrv leader for all datanodes that are down, because the causes
// name only the first ones. After an error, it returns none, and the status has only the causes.
func listDownDatanodes(ctx context.Context, env *ctl.Env, found Result) (down []downDatanode) {
	if found.stats.GetDownNodes() == 0 {
		return nil
	}
	direct := *env
	direct.Endpoints = []string{probe.LeaderOf(found.Results).Endpoint}
	err := direct.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		list, err := c.ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
		for _, n := range list.GetNodes() {
			if n.GetState() == metasrvpb.NodeState_NODE_STATE_DOWN {
				down = append(down, downDatanode{
					ID: n.GetPeer().GetId(), Name: n.GetInfo().GetLabels()[metasrv.NodeNameLabel], Addr: n.GetPeer().GetAddr(),
					Drained: n.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED, shownName: describe.NodeName(n),
				})
			}
		}
		return err
	})
	if err != nil {
		env.Err.Printf("warning: the datanodes that are down can't be listed: %v\n", err)
	}
	return down
}

// downLine returns a text such as "datanode 1 at 10.0.0.1:4001, datanode 2 at 10.0.0.2:4001
// (drained)".
func downLine(down []downDatanode) string {
	var texts []string
	for _, n := range down {
		text := fmt.Sprintf("datanode %s at %s", mention.NodeID(n.ID, n.shownName), n.Addr)
		if n.Drained {
			text += " (drained)"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
