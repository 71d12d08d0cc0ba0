package catalog

import (
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Name returns the table's name. For an aborted or dropped table, it returns the former name.
func Name(table *storagepb.TableRecord) metasrv.TableName { return NameOf(table.Name) }

// NameOf converts a protobuf table name to a metasrv.TableName. It returns the zero value for nil.
func NameOf(name *metasrvpb.TableName) metasrv.TableName {
	return metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}
}

// ToCatalogInfo converts a stored catalog record to its API message.
func ToCatalogInfo(r *storagepb.CatalogRecord) *metasrvpb.CatalogInfo {
	return &metasrvpb.CatalogInfo{Name: r.Name, CreatedAtMs: r.CreatedAtMs}
}

// ToSchemaInfo converts a stored schema record to its API message.
func ToSchemaInfo(r *storagepb.SchemaRecord) *metasrvpb.SchemaInfo {
	return &metasrvpb.SchemaInfo{CatalogName: r.CatalogName, SchemaName: r.SchemaName, CreatedAtMs: r.CreatedAtMs}
}

// ToTable converts a stored table record to its API message. The result shares memory with r.
func ToTable(r *storagepb.TableRecord) *metasrvpb.Table {
	return &metasrvpb.Table{
		Id:            r.Id,
		TableName:     r.Name,
		TableSchema:   r.TableInfo,
		Schema:        r.Schema,
		SchemaVersion: r.SchemaVersion,
		PartitionRule: r.PartitionRule,
		State:         r.State,
		Retention:     r.Retention,
		CreatedAtMs:   r.CreatedAtMs,
		SharedStoreId: r.SharedStoreId,
	}
}

// StateName returns a table's state for display, such as CREATING.
func StateName(s metasrvpb.TableState) string { return strings.TrimPrefix(s.String(), "TABLE_STATE_") }

// TypeName returns a column's type for display, such as INT64.
func TypeName(t metasrvpb.DataType) string { return strings.TrimPrefix(t.String(), "DATA_TYPE_") }
