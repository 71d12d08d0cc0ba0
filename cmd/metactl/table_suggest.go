package main

import (
	"context"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// parseTableArg parses a table name argument. It saves the name in a.table, for "did you mean"
// suggestions.
func (a *app) parseTableArg(arg string) (metasrv.TableName, error) {
	name, err := parseTableName(arg)
	a.table = name
	return name, err
}

// closestTable returns the existing table whose name is most similar to a.table, or "".
func (a *app) closestTable(ctx context.Context) string {
	var names []string
	err := a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
		names, err = tablesWithPrefix(ctx, c, "")
		return err
	})
	if err != nil || a.table == (metasrv.TableName{}) {
		return ""
	}
	return closestTable(a.table, names)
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
