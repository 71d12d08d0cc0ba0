package points

import (
	"fmt"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
)

// policyRefusal returns the error for a point that collides because of retention policies, or nil
// if policies are not the reason.
func (g *collisionGuard) policyRefusal(policy string, row sparse.Row) error {
	options := g.table.Schema.GetOptions()
	recorded := options[collision.OptionPolicy]
	alter := "metactl table alter " + g.table.Name.String()
	until, hasUnknown := collision.UnknownUntil(g.table.Schema, g.policy)
	meetsUnknown := hasUnknown && g.rows.Value(row, g.timeColumn).Int64() <= until
	var reason string
	switch {
	case options[collision.OptionMixed] != "":
		reason = fmt.Sprintf("has points of several policies, such as %q; once only one policy writes to it, run %s --set %s=POLICY --unset %s --unset %s",
			options[collision.OptionMixed], alter, collision.OptionPolicy, collision.OptionMixed, collision.OptionAmbiguous)
	case recorded != "" && recorded != policy:
		reason = fmt.Sprintf("has points of the policy %q", recorded)
	case policy != g.policy:
		reason = fmt.Sprintf("gets points of the policy %q", g.policy)
	case meetsUnknown && recorded != "":
		reason = fmt.Sprintf("has points of an unknown policy up to %s; if they are of %q, run %s --unset %s",
			options[collision.OptionUnknownUntil], policy, alter, collision.OptionUnknownUntil)
	case meetsUnknown:
		reason = fmt.Sprintf("has points of an unknown policy; if they are of %q, run %s --set %s=%[1]s", policy, alter, collision.OptionPolicy)
	default:
		return nil
	}
	return fmt.Errorf("the point of retention policy %q would overwrite a value that may belong to another policy: table %s %s; "+
		"to keep both points, write each policy to its own database; to keep only the last point, give the table COMMENT 'merge_mode=last_row'",
		policy, g.table.Name.Table, reason)
}
