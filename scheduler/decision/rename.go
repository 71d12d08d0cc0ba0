package decision

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// maxLeftBehind is how many rules and exclusions of renamed tables are remembered.
const maxLeftBehind = MaxRules

// FollowRename is the router.RenameHook of the scheduler. It updates the rules that are bound to
// table, and remembers the rules and the exclusion that stay with its former name.
func FollowRename(tx state.Tx, table *storagepb.TableRecord, former metasrv.TableName) error {
	r, err := storedSettings(tx)
	if err != nil {
		return err
	}
	before := state.Encode(r)
	leave := func(rule string, name *metasrvpb.TableName) {
		left := &storagepb.RuleLeftBehind{TableId: table.Id, FormerName: name, Rule: rule}
		r.LeftBehind = append(slices.DeleteFunc(r.LeftBehind, func(l *storagepb.RuleLeftBehind) bool { return proto.Equal(l, left) }), left)
	}
	for _, rule := range r.Settings.GetRules() {
		if rule.TableId == table.Id {
			rule.TableName = table.Name
		} else if rule.TableId == 0 && catalog.NameOf(rule.TableName) == former {
			leave(rule.Name, rule.TableName)
		}
	}
	if i := indexOfExcludedTable(r.Settings, former); i >= 0 {
		leave("", r.Settings.ExcludedTables[i])
	}
	r.LeftBehind = r.LeftBehind[max(0, len(r.LeftBehind)-maxLeftBehind):]
	if after := state.Encode(r); !bytes.Equal(before, after) {
		tx.Put(SettingsKey, after)
	}
	return nil
}

// forgetLeftBehind removes the entries about the rule or the exclusion that cmd sets or removes.
func forgetLeftBehind(r *storagepb.SchedulerRecord, cmd *storagepb.ConfigureScheduler) {
	r.LeftBehind = slices.DeleteFunc(r.LeftBehind, func(l *storagepb.RuleLeftBehind) bool {
		if l.Rule == "" {
			return catalog.NameOf(l.FormerName) == catalog.NameOf(cmp.Or(cmd.GetExcludeTable(), cmd.GetIncludeTable()))
		}
		return l.Rule == cmp.Or(cmd.GetRule().GetName(), cmd.GetRemoveRule())
	})
}

// bindRule gives a rule with a table id the name of that table.
func bindRule(v state.View, rule *metasrvpb.PlacementRule) error {
	if rule.GetTableId() == 0 {
		return nil
	}
	table, err := catalog.GetPublicTable(v, metasrv.TableID(rule.TableId))
	if err != nil {
		return err
	}
	rule.TableName = table.Name
	return catalog.CheckID(table, rule.TableId) // it may exceed 32 bits
}

// LeftBehind is a placement rule or an exclusion that matched a table until it was renamed.
type LeftBehind struct {
	Table           metasrv.TableID
	Former, Current metasrv.TableName
	// Rule is nil for an exclusion.
	Rule *metasrvpb.PlacementRule
}

// LeftBehindRules returns what PUBLIC tables have lost by renames, unless they have got it again.
func LeftBehindRules(v state.View) (all []LeftBehind, err error) {
	r, err := storedSettings(v)
	for _, l := range r.GetLeftBehind() {
		table, missing := catalog.GetStoredTable(v, metasrv.TableID(l.TableId))
		if missing != nil || table.State != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			continue
		}
		left, rules := LeftBehind{Table: table.ID, Former: catalog.NameOf(l.FormerName), Current: table.Name}, placement.Rules(r.Settings.Rules)
		regained := indexOfExcludedTable(r.Settings, table.Name) >= 0
		if i := slices.IndexFunc(rules, func(rule *metasrvpb.PlacementRule) bool { return rule.Name == l.Rule }); i >= 0 {
			left.Rule = rules[i]
			regained = slices.ContainsFunc(rules.IndexesFor(table.ID, table.Name), func(k int) bool { return haveSameConditions(rules[k], left.Rule) })
		}
		if !regained {
			all = append(all, left)
		}
	}
	return all, err
}

func haveSameConditions(a, b *metasrvpb.PlacementRule) bool {
	return a.Leaders == b.Leaders && a.Spread == b.Spread && maps.Equal(a.Require, b.Require) && maps.Equal(a.Forbid, b.Forbid)
}
