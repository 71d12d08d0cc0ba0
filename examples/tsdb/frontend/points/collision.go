package points

import (
	"errors"
	"fmt"
	"slices"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// collisionGuard refuses a point that would overwrite another series, field, time or retention
// policy of its write.
type collisionGuard struct {
	*rowBuilder
	// rule is the table's rule, extended by what the accepted points need. options record that
	// extension in the table, so that region leaders also check the later points of all frontends.
	rule    collision.Rule
	options []*metasrvpb.TableChange
	// optionErr, if not nil, refuses the points that need options.
	optionErr error
	earlier   sparse.Row
	// policy is the retention policy of the write.
	policy string
	// isMixed means that the table or options record a second policy.
	isMixed bool
}

// newCollisionGuard returns nil if the table keeps all rows, or is meant to keep only the last.
func newCollisionGuard(r *rowBuilder, policy string, optionErr error) *collisionGuard {
	s := r.table.Schema
	if len(s.GetPrimaryKey()) == 0 || s.GetOptions()[cluster.OptionMergeMode] == cluster.MergeLastRow {
		return nil
	}
	// During an upgrade, a table may not change. A later point then sets the options.
	if cluster.NeedsUpgrade(optionErr) || errors.Is(optionErr, errors.ErrUnsupported) {
		optionErr = nil
	}
	g := &collisionGuard{rowBuilder: r, rule: collision.NewRule(s, r.column(r.timeColumn).GetName()), policy: policy, optionErr: optionErr}
	g.isMixed = s.GetOptions()[collision.OptionMixed] != ""
	return g
}

// ruleFor returns the rule with what p needs, and the options that record the difference.
func (g *collisionGuard) ruleFor(p Point) (rule collision.Rule, options []*metasrvpb.TableChange) {
	rule = g.rule
	keepValues := func(name string) {
		if !rule.KeepValues {
			rule.KeepValues, options = true, append(options, tableschema.SetOption(collision.OptionAmbiguous, name))
		}
	}
	if p.policy() != g.policy && !g.isMixed {
		rule.KeepValues = true
		options = collision.MarkMixed(p.policy())
	}
	if p.Table != g.table.Name.Table {
		keepValues(p.Table)
	}
	for _, v := range p.Values {
		i := g.indexOf(v.Name)
		_, isText := v.Value.(string)
		holdsTags := g.rows.IsKey(i) || slices.Contains(rule.Fixed, i)
		holdsFields := !holdsTags && g.column(i).GetNativeType() == textFieldType
		if v.Name != g.column(i).GetName() || v.IsTag && holdsFields || isText && !v.IsTag && holdsTags {
			keepValues(v.Name)
		}
		if v.IsTag && !holdsTags {
			rule.Fixed, options = append(rule.Fixed, i), append(options, tableschema.SetOption(collision.TagOption(g.table.Schema, i), "true"))
		}
	}
	return rule, options
}

// admit returns an error if p collides with an earlier point. Otherwise it extends the rule for p.
func (g *collisionGuard) admit(p Point, row sparse.Row) error {
	rule, options := g.ruleFor(p)
	if g.optionErr != nil && len(options) > 0 {
		return fmt.Errorf("later points could overwrite the point, because an option of table %s can't be set: %w", g.table.Name.Table, g.optionErr)
	}
	if rule.IsEmpty() {
		return nil
	}
	if at, found := g.rows.Find(row); found {
		g.earlier = g.rows.Compact(at, g.earlier)
		forbidden := func(c sparse.Cell) bool {
			return rule.Forbids(c.Column, g.rows.Value(g.earlier, c.Column), g.rows.Value(row, c.Column), true)
		}
		if slices.ContainsFunc(row, forbidden) || slices.ContainsFunc(g.earlier, forbidden) {
			return g.refusal(rule, p, row)
		}
	}
	g.rule = rule
	g.options = append(g.options, options...)
	g.isMixed = g.isMixed || p.policy() != g.policy
	return nil
}

func (g *collisionGuard) refusal(rule collision.Rule, p Point, row sparse.Row) error {
	if err := g.policyRefusal(p.policy(), row); err != nil {
		return err
	}
	reason := "gets names in another letter case, or a name as both tag and field"
	switch {
	case rule.IsEmpty(): // the region leader has a newer schema
		reason = "has just got points that its primary key doesn't keep apart"
	case !rule.KeepValues:
		reason = "has a tag or the time outside its primary key"
	}
	if len(rule.Fixed) > 0 {
		reason += fmt.Sprintf(" (the key lacks %q)", g.column(rule.Fixed[0]).GetName())
	}
	if rule.KeepValues {
		if name := g.table.Schema.GetOptions()[collision.OptionAmbiguous]; name != "" {
			reason += fmt.Sprintf(" (first %q)", name)
		}
		reason += fmt.Sprintf("; once the senders are corrected, run metactl table alter %s --unset %s", g.table.Name, collision.OptionAmbiguous)
	}
	return fmt.Errorf("the point would overwrite a value that may belong to another series, field or time: table %s %s; "+
		"to keep only the last point, give the table COMMENT 'merge_mode=last_row'", g.table.Name.Table, reason)
}

// protect makes the region leaders check the rows of in.
func (g *collisionGuard) protect(in *cluster.Insert) {
	in.Guard = &tsdbpb.WriteGuard{KeepValues: g.rule.KeepValues, RetentionPolicy: g.policy}
	in.TimeColumn = g.column(g.timeColumn).GetName()
	in.Conflicts = make([]bool, g.rows.Len())
	in.Oversized = make([]bool, g.rows.Len())
	for _, i := range g.rule.Fixed {
		in.Guard.FixedColumns = append(in.Guard.FixedColumns, g.column(i).GetName())
	}
	in.Merge = in.Merge || in.Guard.GetKeepValues() && g.table.Schema.GetVersion() > 0
}
