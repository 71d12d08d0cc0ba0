package recorder

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/tokentext"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// maxTextRunes limits the message and the reason of an event.
	maxTextRunes = 600
	// An event shows maxShown nodes and tables. It stores up to maxIndexed tables for filters.
	maxShown   = 10
	maxIndexed = 1000
	// beforeTableNames separates a message from the names of its tables.
	beforeTableNames = ". Tables: "
)

const (
	severityInfo    = metasrvpb.EventSeverity_EVENT_SEVERITY_INFO
	severityWarning = metasrvpb.EventSeverity_EVENT_SEVERITY_WARNING
	severityError   = metasrvpb.EventSeverity_EVENT_SEVERITY_ERROR

	classCluster = storagepb.EventClass_EVENT_CLASS_CLUSTER
	classNode    = storagepb.EventClass_EVENT_CLASS_NODE
	classTable   = storagepb.EventClass_EVENT_CLASS_TABLE
	classProblem = storagepb.EventClass_EVENT_CLASS_PROBLEM
	classBackup  = storagepb.EventClass_EVENT_CLASS_BACKUP
)

// event builds a record. Its methods change the record, and return the same event.
type event struct{ *storagepb.EventRecord }

// newEvent returns an event of the lowest severity that happens now.
func newEvent(class storagepb.EventClass, kind, format string, args ...any) event {
	return event{&storagepb.EventRecord{Class: class, Event: &metasrvpb.Event{
		TimeMs: time.Now().UnixMilli(), Kind: kind, Severity: severityInfo, Message: clip(fmt.Sprintf(format, args...)),
	}}}
}

func (e event) withSeverity(s metasrvpb.EventSeverity) event {
	e.Event.Severity = s
	return e
}

func (e event) withReason(reason string) event {
	e.Event.Reason = clip(reason)
	return e
}

func (e event) withDuration(d time.Duration) event {
	e.Event.DurationMs = uint64(max(0, d.Milliseconds()))
	return e
}

func (e event) withMember(id string) event {
	e.Event.Member = id
	return e
}

// withNodes adds the nodes whose id is not 0.
func (e event) withNodes(ids ...uint64) event {
	e.NodeIds = union(e.NodeIds, ids)
	e.Event.NodeIds = head(e.NodeIds, maxShown)
	return e
}

// withTables adds tables by their ids, with the names that they have in v.
func (e event) withTables(v state.View, ids ...uint64) event {
	ids = union(nil, ids)
	for _, id := range head(ids, maxShown) {
		if t, err := catalog.GetStoredTable(v, metasrv.TableID(id)); err == nil { // or it was dropped
			e.withTable(t.Outline())
		}
	}
	e.TableIds = union(e.TableIds, ids)
	return e
}

// withTableNames names the first tables in the message.
func (e event) withTableNames() event {
	var names []string
	for _, t := range head(e.Event.Tables, 3) {
		names = append(names, strings.TrimPrefix(catalog.NameOf(t.TableName).String(), metasrv.DefaultCatalog+"."+metasrv.DefaultSchema+"."))
	}
	if len(names) == 0 {
		return e
	}
	if len(e.TableIds) > len(names) {
		names = append(names, "…")
	}
	e.Event.Message = clip(e.Event.Message + beforeTableNames + strings.Join(names, ", "))
	return e
}

func (e event) withTable(t *storagepb.TableRecord) event {
	e.TableIds = union(e.TableIds, []uint64{t.GetId()})
	e.Event.Tables = append(e.Event.Tables, &metasrvpb.EventTable{TableId: t.GetId(), TableName: t.GetName()})
	return e
}

// union returns the different ids, sorted and without 0.
func union(a, b []uint64) []uint64 {
	all := slices.DeleteFunc(slices.Concat(a, b), func(id uint64) bool { return id == 0 })
	slices.Sort(all)
	return slices.Compact(all)
}

func head[T any](list []T, n int) []T { return slices.Clip(list[:min(len(list), n)]) }

// clip shortens text and hides its tokens. It replaces invalid UTF-8, which protobuf refuses.
func clip(text string) string {
	runes := []rune(tokentext.Redact(text))
	if len(runes) > maxTextRunes {
		runes = append(runes[:maxTextRunes], '…')
	}
	return string(runes)
}

// rounded returns d with the precision of a message.
func rounded(d time.Duration) time.Duration {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond)
	case d < time.Minute:
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Second)
}

// enumText returns the name of an enum value in lower case, without the prefix of its type.
func enumText(value fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value.String(), prefix))
}
