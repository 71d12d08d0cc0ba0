package tablecmd

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/internal/plural"
)

// confirmTable asks for the name of a table, and returns the id that the table had before the
// question. The request must name that id. ask prints the question about the described table.
func confirmTable(ctx context.Context, env *ctl.Env, name metasrv.TableName, ask func(table string), declined string) (id uint64, err error) {
	err = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		_, route, err := tablearg.FetchRoute(ctx, env, c, name)
		if id = route.GetTable().GetId(); err == nil {
			ask(fmt.Sprintf("%s (id %d, %s)", name, id, plural.Count(len(route.RegionRoutes), "region")))
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	env.ConfirmedTable = true
	return id, change.Confirm(env, name.Table, declined)
}
