package schema

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// AddColumn appends a nullable column. It fails with metasrv.ErrColumnExists if the name is taken.
func AddColumn(column *metasrvpb.Column) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_AddColumn_{AddColumn: &metasrvpb.TableChange_AddColumn{Column: column}}}
}

// EnsureColumn is like AddColumn, but does nothing if the column exists with the same type. Many
// callers can send it at once.
func EnsureColumn(column *metasrvpb.Column) *metasrvpb.TableChange {
	change := AddColumn(column)
	change.GetAddColumn().IfNotExists = true
	return change
}

// EnsureKeyColumn is like EnsureColumn for a string at the end of the primary key. Rows that were
// written without the column have the empty string.
func EnsureKeyColumn(name string) *metasrvpb.TableChange {
	change := EnsureColumn(&metasrvpb.Column{Name: name, Type: metasrvpb.DataType_DATA_TYPE_STRING})
	change.GetAddColumn().PrimaryKey = true
	return change
}

// DropColumn drops a column with its values.
func DropColumn(name string) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_DropColumn_{DropColumn: &metasrvpb.TableChange_DropColumn{Name: name}}}
}

// RenameColumn renames a column, which keeps its id and its values.
func RenameColumn(name, newName string) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_RenameColumn_{RenameColumn: &metasrvpb.TableChange_RenameColumn{Name: name, NewName: newName}}}
}

// RenameTable renames the table within its schema.
func RenameTable(newName string) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_RenameTable_{RenameTable: &metasrvpb.TableChange_RenameTable{NewName: newName}}}
}

// SetOption sets an option of the table.
func SetOption(key, value string) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_SetOption_{SetOption: &metasrvpb.TableChange_SetOption{Key: key, Value: value}}}
}

// UnsetOption removes an option of the table.
func UnsetOption(key string) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_UnsetOption_{UnsetOption: &metasrvpb.TableChange_UnsetOption{Key: key}}}
}

// SetMinInSync sets the number of in-sync replicas that a write needs. 0 selects the cluster's
// default.
func SetMinInSync(replicas uint32) *metasrvpb.TableChange {
	return &metasrvpb.TableChange{Change: &metasrvpb.TableChange_MinInSyncReplicas{MinInSyncReplicas: replicas}}
}

// IsMinInSync reports whether c is a result of SetMinInSync.
func IsMinInSync(c *metasrvpb.TableChange) bool {
	_, is := c.GetChange().(*metasrvpb.TableChange_MinInSyncReplicas)
	return is
}
