package simulate

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// RecordedRules has the placement rules of a cluster, and the tables to which they apply.
type RecordedRules struct {
	rules placement.Rules
	// tables has the numbers of the tables of each rule.
	tables [][]int
}

// RecordRules returns the rules of a cluster, without tables.
func RecordRules(rules []*metasrvpb.PlacementRule) *RecordedRules {
	return &RecordedRules{rules: rules, tables: make([][]int, len(rules))}
}

// Add adds the table of a region to its rules. The regions of a table must follow each other.
func (r *RecordedRules) Add(table int, name *metasrvpb.TableName) {
	for _, i := range r.rules.Positions(metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}) {
		if known := r.tables[i]; len(known) == 0 || known[len(known)-1] != table {
			r.tables[i] = append(known, table)
		}
	}
}

// Rules returns the rules that apply to a recorded table.
func (r *RecordedRules) Rules() (rules []Rule) {
	for i, rule := range r.rules.All() {
		if len(r.tables[i]) == 0 {
			continue // a scenario would apply it to all tables
		}
		recorded := Rule{Name: rule.Name, Require: rule.Require, Forbid: rule.Forbid, Spread: rule.Spread, Leaders: rule.Leaders}
		if r.rules[i].TableName != nil {
			recorded.Tables = r.tables[i]
		}
		rules = append(rules, recorded)
	}
	return rules
}
