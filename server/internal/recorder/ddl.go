package recorder

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// namespaceEvents describes the creation or the drop of a catalog or a schema.
func namespaceEvents(c state.Change) []event {
	verb := "created"
	if c.Value == nil {
		verb = "dropped"
	} else if c.Prev != nil {
		return nil
	}
	noun, name, _ := strings.Cut(c.Key, "/")
	return []event{newEvent(classTable, noun+"_"+verb, "%s %s was %s", noun, strings.ReplaceAll(name, "/", "."), verb)}
}

func tableEvent(t *storagepb.TableRecord, kind, text string) event {
	return newEvent(classTable, kind, "table %s %s", catalog.Name(t), text).withTable(t)
}

// tableEvents describes the change of a table record.
func tableEvents(old, next *storagepb.TableRecord) []event {
	const public, retained = metasrvpb.TableState_TABLE_STATE_PUBLIC, metasrvpb.TableState_TABLE_STATE_RETAINED
	var e event
	switch before, after := old.GetState(), next.GetState(); {
	case before == public && after == public:
		return alterationEvents(old, next)
	case before == after:
		return nil
	case before == metasrvpb.TableState_TABLE_STATE_CREATING && after == public:
		e = tableEvent(next, "table_created", "was created")
	case before == metasrvpb.TableState_TABLE_STATE_CREATING:
		e = tableEvent(old, "table_aborted", "could not be created").withSeverity(severityWarning).withReason(next.GetReason())
	case before == retained && after == public:
		e = tableEvent(next, "table_undropped", "was undropped")
	case after == public:
		e = tableEvent(next, "table_created", "was added to the catalog")
	case before == retained:
		e = tableEvent(old, "table_purged", "was purged")
	case before == public && after == retained:
		e = tableEvent(old, "table_dropped", "was dropped, and is retained")
	case before == public:
		e = tableEvent(old, "table_dropped", "was dropped")
	default:
		return nil
	}
	return []event{e}
}

// alterationEvents describes a new name or schema. A new partition rule has the event of its
// procedure.
func alterationEvents(old, next *storagepb.TableRecord) (all []event) {
	if catalog.Name(old) != catalog.Name(next) {
		all = append(all, tableEvent(old, "table_renamed", "was renamed to "+catalog.Name(next).String()).withTable(next))
	}
	changes := slices.Concat(columnChanges(old.Schema, next.Schema), optionChanges(old.Schema.GetOptions(), next.Schema.GetOptions()))
	if !bytes.Equal(old.TableInfo, next.TableInfo) {
		changes = append(changes, "replace table_info")
	}
	if len(changes) > 0 {
		all = append(all, tableEvent(next, "table_altered", "was altered: "+strings.Join(changes, ", ")))
	}
	return all
}

// columnChanges lists the dropped columns first, because a long message is cut off. It matches
// columns by id, or by name if they have no ids.
func columnChanges(old, next *metasrvpb.TableSchema) []string {
	hasIDs := next.GetVersion() > old.GetVersion()
	identity := func(s *metasrvpb.TableSchema, i int) string {
		if hasIDs {
			return fmt.Sprint(schema.ColumnID(s, i))
		}
		return s.Columns[i].GetName()
	}
	unmatched := map[string]*metasrvpb.Column{}
	for i, c := range old.GetColumns() {
		unmatched[identity(old, i)] = c
	}
	var drops, others []string
	for i, c := range next.GetColumns() {
		switch before := unmatched[identity(next, i)]; {
		case before == nil:
			others = append(others, "add column "+c.Name)
		case before.Name != c.Name:
			others = append(others, "rename column "+before.Name+" to "+c.Name)
		case before.Type != c.Type || before.NativeType != c.NativeType || before.Nullable != c.Nullable || before.Comment != c.Comment:
			others = append(others, "change column "+c.Name)
		}
		delete(unmatched, identity(next, i))
	}
	for _, c := range unmatched {
		drops = append(drops, "drop column "+c.Name)
	}
	slices.Sort(drops)
	return append(drops, others...)
}

// optionChanges shows only the values that metasrv interprets, because other values may be secrets.
func optionChanges(old, next map[string]string) (changes []string) {
	for _, key := range changedKeys(old, next) {
		switch value, isSet := next[key]; {
		case !isSet:
			changes = append(changes, "unset "+key)
		case key == schema.OptionTTL && schema.DescribeTTL(value) != "":
			changes = append(changes, "set ttl="+value+" ("+schema.DescribeTTL(value)+")")
		case catalog.FindOption(key).Visible:
			changes = append(changes, "set "+key+"="+value)
		default:
			changes = append(changes, "set "+key)
		}
	}
	return changes
}

// minInSyncEvents describes a change of a table's own minimum of in-sync replicas. Routes are large
// and change often, so it reads single fields.
func minInSyncEvents(c state.Change, view func() state.View) []event {
	const tableField, minimumField, isExplicitField = 1, 11, 12
	minimum := func(route []byte) string {
		if isExplicit, _ := state.Field(route, isExplicitField); isExplicit == 0 {
			return "default"
		}
		replicas, _ := state.Field(route, minimumField)
		return fmt.Sprint(replicas)
	}
	if c.Prev == nil || c.Value == nil || minimum(c.Prev) == minimum(c.Value) {
		return nil
	}
	id, _ := state.Field(c.Value, tableField)
	t, err := catalog.GetTable(view(), metasrv.TableID(id))
	if err != nil {
		return nil // it has been dropped since
	}
	return []event{tableEvent(t, "table_altered", "was altered: set min-in-sync-replicas="+minimum(c.Value))}
}
