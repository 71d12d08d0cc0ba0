package points

import (
	"context"
	"fmt"
	"slices"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// collisionGuard refuses a point that would overwrite another series, field or time of its write.
type collisionGuard struct {
	*rowBuilder
	// recorded is the rule of the table. rule adds what the accepted points need.
	recorded, rule collision.Rule
	earlier        sparse.Row
}

// newCollisionGuard returns nil if the table keeps all rows, or is meant to keep only the last.
func newCollisionGuard(r *rowBuilder) *collisionGuard {
	s := r.table.Schema
	if len(s.GetPrimaryKey()) == 0 || s.GetOptions()[cluster.OptionMergeMode] == cluster.MergeLastRow {
		return nil
	}
	rule := collision.NewRule(s, r.column(r.timeColumn).GetName())
	return &collisionGuard{rowBuilder: r, recorded: rule, rule: rule}
}

// admit returns an error if p collides with an earlier point. Otherwise it extends the rule for p.
func (g *collisionGuard) admit(p Point, row sparse.Row) error {
	rule := g.rule
	for _, v := range p.Values {
		i := g.indexOf(v.Name)
		_, isText := v.Value.(string)
		holdsTags := g.rows.IsKey(i) || slices.Contains(rule.Fixed, i)
		if p.Table != g.table.Name.Table || v.Name != g.column(i).GetName() || isText && !v.IsTag && holdsTags {
			rule.KeepValues = true
		}
		if v.IsTag && !holdsTags {
			rule.Fixed = append(rule.Fixed, i)
		}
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
			return g.refusal(rule)
		}
	}
	g.rule = rule
	return nil
}

func (g *collisionGuard) refusal(rule collision.Rule) error {
	reason := "gets names in another letter case, or a name as both tag and field"
	if !rule.KeepValues {
		reason = "has a tag or the time outside its primary key"
	}
	if len(rule.Fixed) > 0 {
		reason += fmt.Sprintf(" (the key lacks %q)", g.column(rule.Fixed[0]).GetName())
	}
	if rule.KeepValues {
		reason += fmt.Sprintf("; once the senders are corrected, run metactl table alter %s --unset %s", g.table.Name, collision.OptionAmbiguous)
	}
	return fmt.Errorf("the point would overwrite a value that may belong to another series, field or time: table %s %s; "+
		"to keep only the last point, give the table COMMENT 'merge_mode=last_row'", g.table.Name.Table, reason)
}

// protect makes the region leaders check the rows of in. It first records the rule in the options
// of the table, so that they also check the later points of all frontends.
func (g *collisionGuard) protect(ctx context.Context, w Writer, in *cluster.Insert) error {
	in.Guard, in.Conflicts = &tsdbpb.WriteGuard{KeepValues: g.rule.KeepValues}, make([]bool, g.rows.Len())
	var changes []*metasrvpb.TableChange
	for n, i := range g.rule.Fixed {
		if in.Guard.FixedColumns = append(in.Guard.FixedColumns, g.column(i).GetName()); n >= len(g.recorded.Fixed) {
			changes = append(changes, tableschema.SetOption(collision.TagOption(g.table.Schema, i), "true"))
		}
	}
	if g.rule.KeepValues && !g.recorded.KeepValues {
		changes = append(changes, tableschema.SetOption(collision.OptionAmbiguous, "true"))
	}
	canMerge := g.table.Schema.GetVersion() > 0
	if len(changes) > 0 {
		// During an upgrade, a table may not change. A later point then sets the options.
		_, err := w.changeTable(ctx, g.table, changes)
		if err != nil && !isRefusal(err) {
			return err
		}
		canMerge = canMerge || err == nil
	}
	in.Merge = in.Merge || g.rule.KeepValues && canMerge
	return nil
}
