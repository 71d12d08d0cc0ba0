package bench

import (
	"context"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// checkClusterEmptyOrConfirmed returns an error if the cluster contains nodes, tables or keys,
// unless o.Confirmed is set.
func checkClusterEmptyOrConfirmed(ctx context.Context, c *client.Client, o *Options) error {
	if o.Confirmed {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	stats, err := c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{})
	if err != nil {
		return err
	}
	var holds []string
	if nodes := stats.GetLiveNodes() + stats.GetSuspectNodes() + stats.GetDownNodes(); nodes > 0 {
		holds = append(holds, plural.Count(nodes, "node"))
	}
	if tables := stats.GetTables(); tables > 0 {
		holds = append(holds, plural.Count(tables, "table"))
	}
	some, err := c.Store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1, KeysOnly: true})
	if err != nil {
		return err
	}
	if len(some.GetKvs()) > 0 {
		holds = append(holds, fmt.Sprintf("keys such as %q", some.GetKvs()[0].GetKey()))
	}
	if len(holds) == 0 {
		return nil
	}
	return optionErrorf("the cluster is in use (it has %s), and the load would slow it down. To measure it all the same, add --yes",
		strings.Join(holds, ", "))
}
