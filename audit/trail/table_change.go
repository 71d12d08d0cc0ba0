package trail

import (
	"fmt"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// optionTTL is the only option of a table whose value is recorded.
const optionTTL = "ttl"

// describeTableChanges lists changes after a colon. Changes that delete data come first, because a
// long record is cut off.
func describeTableChanges(changes []*metasrvpb.TableChange) string {
	var deleting, others []string
	for _, c := range changes {
		_, setsMinInSync := c.GetChange().(*metasrvpb.TableChange_MinInSyncReplicas)
		switch {
		case c.GetDropColumn() != nil:
			deleting = append(deleting, "drop column "+c.GetDropColumn().GetName())
		case c.GetSetOption().GetKey() == optionTTL:
			deleting = append(deleting, "set ttl="+c.GetSetOption().GetValue())
		case c.GetSetOption() != nil: // the value may be a secret
			others = append(others, "set "+c.GetSetOption().GetKey())
		case c.GetUnsetOption() != nil:
			others = append(others, "unset "+c.GetUnsetOption().GetKey())
		case setsMinInSync:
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

// describeSchema lists the time to live and the columns of a replaced schema after a colon.
func describeSchema(s *metasrvpb.TableSchema) string {
	var parts []string
	if ttl, set := s.GetOptions()[optionTTL]; set {
		parts = append(parts, "ttl="+ttl)
	}
	for _, c := range s.GetColumns() {
		parts = append(parts, "column "+c.GetName())
	}
	return listAfterColon(parts)
}

func listAfterColon(parts []string) string {
	if len(parts) == 0 {
		return ""
	}
	return ": " + strings.Join(parts, ", ")
}
