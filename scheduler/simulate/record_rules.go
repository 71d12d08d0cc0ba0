package simulate

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// RecordedRules collects the placement rules of a real cluster and the tables to which they apply.
type RecordedRules struct {
	rules placement.Rules
	// tables[i] lists the numbers of the tables that rules[i] applies to.
	tables [][]int
}

// RecordRules returns a RecordedRules for the given rules. Use Add to register the tables.
func RecordRules(rules []*metasrvpb.PlacementRule) *RecordedRules {
	return &RecordedRules{rules: rules, tables: make([][]int, len(rules))}
}

// Add registers table with each rule that matches name. Repeated calls for the same table must be
// consecutive.
func (r *RecordedRules) Add(table int, name *metasrvpb.TableName) {
	for _, i := range r.rules.IndexesFor(metasrv.TableID(table), metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()}) {
		if known := r.tables[i]; len(known) == 0 || known[len(known)-1] != table {
			r.tables[i] = append(known, table)
		}
	}
}

// Rules returns the rules that apply to at least one recorded table.
func (r *RecordedRules) Rules() (rules []Rule) {
	for i, rule := range r.rules.All() {
		if len(r.tables[i]) == 0 {
			continue // an empty Tables list would mean "all tables"
		}
		recorded := Rule{Name: rule.Name, Require: rule.Require, Forbid: rule.Forbid, Spread: rule.Spread, Leaders: rule.Leaders}
		if r.rules[i].TableName != nil {
			recorded.Tables = r.tables[i]
		}
		rules = append(rules, recorded)
	}
	return rules
}
