package placement

import (
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Rule is a placement rule: it restricts replicas or region leaders to nodes with matching labels.
type Rule struct {
	// Name identifies the rule in messages.
	Name string
	// Leaders makes the rule apply only to region leaders. Spread is ignored if Leaders is set.
	Leaders bool
	// Require holds the labels that a node must have, and Forbid holds the labels that it must not
	// have.
	Require, Forbid map[string]string
	// Spread is the name of a node label whose value should differ between the replicas of a
	// region.
	Spread string
}

// MatchesLabels reports whether labels satisfy r.Require and r.Forbid.
func (r *Rule) MatchesLabels(labels map[string]string) bool {
	for label, value := range r.Require {
		if labels[label] != value {
			return false
		}
	}
	for label, value := range r.Forbid {
		if has, labelled := labels[label]; labelled && has == value {
			return false
		}
	}
	return true
}

// FormatConditions formats the rule's label conditions, such as "zone=a, not host=h".
func (r *Rule) FormatConditions() string {
	var labels []string
	for _, label := range slices.Sorted(maps.Keys(r.Require)) {
		labels = append(labels, label+"="+r.Require[label])
	}
	for _, label := range slices.Sorted(maps.Keys(r.Forbid)) {
		labels = append(labels, "not "+label+"="+r.Forbid[label])
	}
	return strings.Join(labels, ", ")
}

// Rules is the list of placement rules as stored in the scheduler settings.
type Rules []*metasrvpb.PlacementRule

// All converts every element of r to a Rule, keeping the order.
func (r Rules) All() (all []Rule) {
	for _, rule := range r {
		all = append(all, ruleFromProto(rule))
	}
	return all
}

// ForTable is For, for a table that has no id yet.
func (r Rules) ForTable(table metasrv.TableName) (matching []Rule) { return r.For(0, table) }

// IndexesForTable is IndexesFor, for a table that has no id yet.
func (r Rules) IndexesForTable(table metasrv.TableName) (positions []int) {
	return r.IndexesFor(0, table)
}

// For returns the rules that apply to the regions of a table.
func (r Rules) For(id metasrv.TableID, name metasrv.TableName) (matching []Rule) {
	for _, i := range r.IndexesFor(id, name) {
		matching = append(matching, ruleFromProto(r[i]))
	}
	return matching
}

// IndexesFor returns the indexes of the rules that apply to a table.
func (r Rules) IndexesFor(id metasrv.TableID, name metasrv.TableName) (positions []int) {
	covers := func(wanted, name string) bool { return wanted == "" || wanted == name }
	for i, rule := range r {
		matches := rule.TableId == uint64(id)
		if n := rule.TableName; rule.TableId == 0 {
			matches = covers(n.GetCatalogName(), name.Catalog) && covers(n.GetSchemaName(), name.Schema) && covers(n.GetTableName(), name.Table)
		}
		if matches {
			positions = append(positions, i)
		}
	}
	return positions
}

func ruleFromProto(r *metasrvpb.PlacementRule) Rule {
	return Rule{Name: r.Name, Leaders: r.Leaders, Require: r.Require, Forbid: r.Forbid, Spread: r.Spread}
}
