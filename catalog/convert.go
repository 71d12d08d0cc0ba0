package catalog

import (
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Name returns the name of a table, or its last name if the table was retired.
func Name(table *storagepb.TableRecord) metasrv.TableName { return NameOf(table.Name) }

// NameOf converts a table name of the API. A nil name has empty parts.
func NameOf(name *metasrvpb.TableName) metasrv.TableName {
	return metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}
}

// ToCatalogInfo converts a catalog to the message of the API.
func ToCatalogInfo(r *storagepb.CatalogRecord) *metasrvpb.CatalogInfo {
	return &metasrvpb.CatalogInfo{Name: r.Name, CreatedAtMs: r.CreatedAtMs}
}

// ToSchemaInfo converts a schema to the message of the API.
func ToSchemaInfo(r *storagepb.SchemaRecord) *metasrvpb.SchemaInfo {
	return &metasrvpb.SchemaInfo{CatalogName: r.CatalogName, SchemaName: r.SchemaName, CreatedAtMs: r.CreatedAtMs}
}

// ToTable converts a table to the message of the API. The result shares parts of the record.
func ToTable(r *storagepb.TableRecord) *metasrvpb.Table {
	return &metasrvpb.Table{
		Id:            r.Id,
		TableName:     r.Name,
		TableSchema:   r.TableInfo,
		Schema:        r.Schema,
		SchemaVersion: r.SchemaVersion,
		PartitionRule: r.PartitionRule,
		State:         r.State,
		CreatedAtMs:   r.CreatedAtMs,
	}
}

// StateName returns a table's state for display, such as CREATING.
func StateName(s metasrvpb.TableState) string { return strings.TrimPrefix(s.String(), "TABLE_STATE_") }

// TypeName returns a column's type for display, such as INT64.
func TypeName(t metasrvpb.DataType) string { return strings.TrimPrefix(t.String(), "DATA_TYPE_") }
