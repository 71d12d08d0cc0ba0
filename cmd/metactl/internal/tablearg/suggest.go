package tablearg

import (
	"context"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
)

// Suggest returns the existing table whose name is most similar to env.Table, or "".
func Suggest(ctx context.Context, env *ctl.Env) string {
	var names []string
	err := env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
		names, err = complete.TablesWithPrefix(ctx, c, "")
		return err
	})
	if err != nil || env.Table == (metasrv.TableName{}) {
		return ""
	}
	return closestTable(env.Table, names)
}

// closestTable returns the entry of names that best matches name, or "". It tolerates different
// case, a different schema, and typos.
func closestTable(name metasrv.TableName, names []string) string {
	full := name.String()
	schema := strings.TrimSuffix(full, name.Table)
	if i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(n, full) }); i >= 0 {
		return names[i]
	}
	var inSchema []string
	for _, n := range names {
		table, in := strings.CutPrefix(n, schema)
		if in {
			inSchema = append(inSchema, table)
		}
		if strings.EqualFold(n[strings.LastIndex(n, ".")+1:], name.Table) {
			return n
		}
	}
	if near := cli.ClosestMatch(name.Table, inSchema); near != "" {
		return schema + near
	}
	return ""
}
