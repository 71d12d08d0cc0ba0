// Package parse converts the arguments that several commands of metactl accept, such as names and
// ids. Its errors are usage errors.
package parse

import (
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// The default catalog and schema for table names.
const (
	DefaultCatalog = "greptime"
	defaultSchema  = "public"
)

// TableName parses a name such as catalog.schema.table, schema.table or table.
func TableName(s string) (metasrv.TableName, error) {
	name, err := metasrv.ParseTableName(s)
	if err != nil {
		return name, usage.Errorf("%v", err)
	}
	return name, nil
}

// SchemaName parses a name such as catalog.schema or schema.
func SchemaName(s string) (catalog, schema string, err error) {
	catalog, schema, ok := strings.Cut(s, ".")
	if !ok {
		catalog, schema = DefaultCatalog, s
	}
	if err := (metasrv.TableName{Catalog: catalog, Schema: schema, Table: "any"}).Validate(); err != nil {
		return "", "", usage.Errorf("%q is not the name of a schema: %v", s, err)
	}
	return catalog, schema, nil
}
