package trail

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// describeTableChanges lists changes after a colon. Changes that delete data come first, because a
// long record is cut off.
func describeTableChanges(changes []*metasrvpb.TableChange) string {
	var deleting, others []string
	for _, c := range changes {
		switch {
		case c.GetDropColumn() != nil:
			deleting = append(deleting, "drop column "+c.GetDropColumn().GetName())
		case c.GetSetOption().GetKey() == schema.OptionTTL:
			deleting = append(deleting, "set "+describeOption(schema.OptionTTL, c.GetSetOption().GetValue()))
		case catalog.FindOption(c.GetSetOption().GetKey()).Visible:
			others = append(others, "set "+c.GetSetOption().GetKey()+"="+c.GetSetOption().GetValue())
		case c.GetSetOption() != nil: // the value may be a secret
			others = append(others, "set "+c.GetSetOption().GetKey())
		case c.GetUnsetOption() != nil:
			others = append(others, "unset "+c.GetUnsetOption().GetKey())
		case schema.IsMinInSync(c):
			others = append(others, fmt.Sprint("min_in_sync_replicas ", c.GetMinInSyncReplicas()))
		case c.GetRenameTable() != nil:
			others = append(others, "rename to "+c.GetRenameTable().GetNewName())
		case c.GetRenameColumn() != nil:
			others = append(others, "rename column "+c.GetRenameColumn().GetName()+" to "+c.GetRenameColumn().GetNewName())
		case c.GetAddColumn() != nil:
			others = append(others, "add column "+c.GetAddColumn().GetColumn().GetName()+suffixIf(c.GetAddColumn().GetPrimaryKey(), "key"))
		}
	}
	return listAfterColon(append(deleting, others...))
}

// describeSchema lists the visible options and the columns of a replaced schema after a colon.
func describeSchema(s *metasrvpb.TableSchema) string {
	var parts []string
	for o := range catalog.KnownOptions() {
		if value, set := s.GetOptions()[o.Name]; set && o.Visible {
			parts = append(parts, describeOption(o.Name, value))
		}
	}
	for _, c := range s.GetColumns() {
		parts = append(parts, "column "+c.GetName())
	}
	return listAfterColon(parts)
}

// describeOption returns name=value, and spells out the units of a time to live.
func describeOption(name, value string) string {
	words := schema.DescribeTTL(value)
	return name + "=" + value + suffixIf(name == schema.OptionTTL && words != "", words)
}

func listAfterColon(parts []string) string {
	if len(parts) == 0 {
		return ""
	}
	return ": " + strings.Join(parts, ", ")
}
