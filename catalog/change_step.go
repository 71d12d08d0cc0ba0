package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ValidateChanges returns ErrInvalidArgument for an invalid name or type. The applier can't check
// these, because members may know different types and versions of Unicode.
func ValidateChanges(changes []*metasrvpb.TableChange) (err error) {
	if n := len(changes); n == 0 || n > MaxColumns {
		return metasrv.InvalidArgument("changes", "has %d entries, 1 to %d are allowed", n, MaxColumns)
	}
	for _, step := range changes {
		switch {
		case step.GetAddColumn() != nil:
			_, err = validateColumns("add_column.column", []*metasrvpb.Column{step.GetAddColumn().Column})
		case step.GetRenameColumn() != nil:
			err = metasrv.ValidateColumnName("rename_column.new_name", step.GetRenameColumn().NewName)
		case step.GetRenameTable() != nil:
			err = metasrv.ValidateName("rename_table.new_name", step.GetRenameTable().NewName)
		case strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(step.GetSetOption().GetKey()), "-", "_"), "unclean_failover"):
			// Leaders that write without a lease would not notice the change.
			err = metasrv.InvalidArgument("set_option.key", "unclean_failover can be chosen only when a table is created. "+
				"To let a region go on with a replica that is not in sync, see: metactl region recover --help")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Change) apply(step *metasrvpb.TableChange) error {
	switch {
	case step.GetAddColumn() != nil:
		return c.addColumn(step.GetAddColumn())
	case step.GetDropColumn() != nil:
		return c.dropColumn(step.GetDropColumn())
	case step.GetRenameColumn() != nil:
		return c.renameColumn(step.GetRenameColumn())
	case step.GetRenameTable() != nil:
		c.name.Table = step.GetRenameTable().NewName
	case step.GetSetOption() != nil:
		if c.Schema.Options == nil {
			c.Schema.Options = map[string]string{}
		}
		c.Schema.Options[step.GetSetOption().Key] = step.GetSetOption().Value
	case step.GetUnsetOption() != nil:
		delete(c.Schema.Options, step.GetUnsetOption().Key)
	case schema.IsMinInSync(step):
		c.MinInSync = new(step.GetMinInSyncReplicas())
	default:
		return metasrv.InvalidArgument("changes", "has an empty change")
	}
	if step.GetSetOption().GetKey() == schema.OptionTTL || step.GetUnsetOption().GetKey() == schema.OptionTTL {
		return applyTTLOption(c.Schema)
	}
	return nil
}

func (c *Change) addColumn(add *metasrvpb.TableChange_AddColumn) error {
	s, name := c.Schema, add.Column.GetName()
	switch old := findColumn(s, name); {
	case add.Column == nil:
		return metasrv.InvalidArgument("add_column.column", "is missing")
	case old != nil && add.IfNotExists && old.Type == add.Column.Type && slices.Contains(s.PrimaryKey, name) == add.PrimaryKey:
		return nil
	case c.namesake(name, nil) != nil:
		return c.existsError(c.namesake(name, nil))
	case add.PrimaryKey && len(s.PrimaryKey) == 0:
		return metasrv.InvalidArgument("add_column", "table %q has no primary key that column %q could extend", Name(c.Table), name)
	case add.PrimaryKey && (add.Column.Nullable || add.Column.Type != metasrvpb.DataType_DATA_TYPE_STRING):
		return metasrv.InvalidArgument("add_column", "column %q extends the primary key, so it must be a STRING and not nullable", name)
	case add.PrimaryKey:
		s.PrimaryKey = append(s.PrimaryKey, name)
	case !add.Column.Nullable:
		return metasrv.InvalidArgument("add_column", "column %q must be nullable, because the stored rows lack it", name)
	}
	column := proto.CloneOf(add.Column)
	s.LastColumnId = max(s.LastColumnId, c.idFloor) + 1
	column.Id, column.OriginalName = s.LastColumnId, ""
	s.Columns = append(s.Columns, column)
	return nil
}

// namesake returns another column than except with the name in any letter case, or nil. SQL
// couldn't tell the two apart.
func (c *Change) namesake(name string, except *metasrvpb.Column) *metasrvpb.Column {
	for _, column := range c.Schema.Columns {
		if column != except && equalFoldASCII(column.Name, name) {
			return column
		}
	}
	return nil
}

func equalFoldASCII(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if lower := a[i] | 0x20; a[i] != b[i] && (lower != b[i]|0x20 || lower < 'a' || lower > 'z') {
			return false
		}
	}
	return true
}

func (c *Change) existsError(column *metasrvpb.Column) error {
	where := "outside"
	if slices.Contains(c.Schema.PrimaryKey, column.Name) {
		where = "in"
	}
	return metasrv.ErrColumnExists.With("table %q already has a column %q, of type %s and %s the primary key", Name(c.Table), column.Name, TypeName(column.Type), where)
}

func (c *Change) dropColumn(drop *metasrvpb.TableChange_DropColumn) error {
	if drop.IfExists && findColumn(c.Schema, drop.Name) == nil {
		return nil
	}
	column, err := c.retireName("drop_column", drop.Name)
	c.Schema.Columns = slices.DeleteFunc(c.Schema.Columns, func(other *metasrvpb.Column) bool { return other == column })
	return err
}

func (c *Change) renameColumn(rename *metasrvpb.TableChange_RenameColumn) error {
	column, err := c.retireName("rename_column", rename.Name)
	if err != nil {
		return err
	}
	if other := c.namesake(rename.NewName, column); other != nil {
		return c.existsError(other)
	}
	column.Name = rename.NewName
	return nil
}

// retireName returns the column that is to lose its name, or why it must keep the name.
func (c *Change) retireName(field, name string) (*metasrvpb.Column, error) {
	var role string
	switch column := findColumn(c.Schema, name); {
	case column == nil:
		return nil, metasrv.ErrColumnNotFound.With("table %q has no column %q", Name(c.Table), name)
	case name == c.Schema.TimeIndex:
		role = "the time index"
	case slices.Contains(c.Schema.PrimaryKey, name):
		role = "in the primary key"
	case slices.Contains(PartitionColumns(c.Table.PartitionRule), name):
		role = "in the partition rule"
	default:
		c.retiresNames = true
		return column, nil
	}
	return nil, metasrv.InvalidArgument(field, "column %q is %s, so it can't be dropped or renamed", name, role)
}
