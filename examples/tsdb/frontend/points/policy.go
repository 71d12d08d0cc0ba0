package points

import (
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
)

// tableClaimer is a Store that can record the retention policy of a table, as cluster.Cluster can.
type tableClaimer interface {
	ClaimTable(ctx context.Context, t *cluster.Table, timeColumn, policy string) (*cluster.Table, error)
}

// claimTable records the policy of the guard in its table.
func (w Writer) claimTable(ctx context.Context, g *collisionGuard) (*cluster.Table, error) {
	claimer, ok := w.Store.(tableClaimer)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return claimer.ClaimTable(ctx, g.table, g.column(g.timeColumn).GetName(), g.policy)
}

// policyRefusal returns the error for a point that collides because of retention policies, or nil
// if policies are not the reason.
func (g *collisionGuard) policyRefusal(policy string) error {
	options := g.table.Schema.GetOptions()
	recorded := options[collision.OptionPolicy]
	alter := "metactl table alter " + g.table.Name.String()
	var reason string
	switch {
	case options[collision.OptionMixed] != "":
		reason = fmt.Sprintf("has points of several policies, such as %q; once only one policy writes to it, run %s --set %s=POLICY --unset %s --unset %s",
			options[collision.OptionMixed], alter, collision.OptionPolicy, collision.OptionMixed, collision.OptionAmbiguous)
	case recorded != "" && recorded != policy:
		reason = fmt.Sprintf("has points of the policy %q", recorded)
	case policy != g.policy:
		reason = fmt.Sprintf("gets points of the policy %q", g.policy)
	case g.meetsOtherPolicy && recorded != "":
		reason = fmt.Sprintf("has points of an unknown policy up to %s; if they are of %q, run %s --unset %s",
			options[collision.OptionUnknownUntil], policy, alter, collision.OptionUnknownUntil)
	case g.meetsOtherPolicy:
		reason = "has points of an unknown policy"
	default:
		return nil
	}
	return fmt.Errorf("the point of retention policy %q would overwrite a value that may belong to another policy: table %s %s; "+
		"to keep both points, write each policy to its own database; to keep only the last point, give the table COMMENT 'merge_mode=last_row'",
		policy, g.table.Name.Table, reason)
}
