package placement

import (
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Rule says where replicas or region leaders should be, by the labels of nodes.
type Rule struct {
	// Name identifies the rule in messages.
	Name string
	// Leaders limits the rule to region leaders. They can't be spread.
	Leaders bool
	// Require has the labels that the nodes must have, and Forbid those that they must not have.
	Require, Forbid map[string]string
	// Spread is a label. The replicas of each region should be on nodes with different values of
	// it.
	Spread string
}

// Fits reports whether a node has the labels that the rule asks for.
func (r *Rule) Fits(labels map[string]string) bool {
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

// Asks describes the labels that the rule asks for, such as "zone=a, not host=h".
func (r *Rule) Asks() string {
	var labels []string
	for _, label := range slices.Sorted(maps.Keys(r.Require)) {
		labels = append(labels, label+"="+r.Require[label])
	}
	for _, label := range slices.Sorted(maps.Keys(r.Forbid)) {
		labels = append(labels, "not "+label+"="+r.Forbid[label])
	}
	return strings.Join(labels, ", ")
}

// Rules are the placement rules in the settings of the scheduler.
type Rules []*metasrvpb.PlacementRule

// All returns all rules, at the same positions.
func (r Rules) All() (all []Rule) {
	for _, rule := range r {
		all = append(all, ruleOf(rule))
	}
	return all
}

// Of returns the rules that apply to the regions of a table.
func (r Rules) Of(table metasrv.TableName) (some []Rule) {
	for _, i := range r.Positions(table) {
		some = append(some, ruleOf(r[i]))
	}
	return some
}

// Positions returns the positions of the rules that apply to the regions of a table.
func (r Rules) Positions(table metasrv.TableName) (positions []int) {
	covers := func(wanted, name string) bool { return wanted == "" || wanted == name }
	for i, rule := range r {
		if n := rule.TableName; covers(n.GetCatalogName(), table.Catalog) && covers(n.GetSchemaName(), table.Schema) &&
			covers(n.GetTableName(), table.Table) {
			positions = append(positions, i)
		}
	}
	return positions
}

func ruleOf(r *metasrvpb.PlacementRule) Rule {
	return Rule{Name: r.Name, Leaders: r.Leaders, Require: r.Require, Forbid: r.Forbid, Spread: r.Spread}
}
