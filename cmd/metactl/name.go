package main

import (
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The default catalog and schema for table names.
const (
	defaultCatalog = "greptime"
	defaultSchema  = "public"
)

// parseTableName parses a name such as catalog.schema.table, schema.table or table.
func parseTableName(s string) (metasrv.TableName, error) {
	name, err := metasrv.ParseTableName(s)
	if err != nil {
		return name, usagef("%v", err)
	}
	return name, nil
}

// parseSchemaName parses a name such as catalog.schema or schema.
func parseSchemaName(s string) (catalog, schema string, err error) {
	catalog, schema, ok := strings.Cut(s, ".")
	if !ok {
		catalog, schema = defaultCatalog, s
	}
	if err := (metasrv.TableName{Catalog: catalog, Schema: schema, Table: "any"}).Validate(); err != nil {
		return "", "", usagef("%q is not the name of a schema: %v", s, err)
	}
	return catalog, schema, nil
}

func tableNameToProto(n metasrv.TableName) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: n.Catalog, SchemaName: n.Schema, TableName: n.Table}
}

func tableName(n *metasrvpb.TableName) string {
	return metasrv.TableName{
		Catalog: n.GetCatalogName(), Schema: n.GetSchemaName(), Table: n.GetTableName(),
	}.String()
}
