package await

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/memberid"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Condition describes what is still pending, and returns "" once a change is complete. It returns
// ErrFailed if the change has failed.
type Condition func(ctx context.Context, c *client.Client) (pending string, err error)

// Rollback waits until a cancelled procedure has undone its changes.
func Rollback(id uint64) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
		switch resp.GetProcedure().GetState() {
		case metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING, metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK:
			return fmt.Sprintf("procedure %d undoes its changes", id), nil
		case metasrvpb.ProcedureState_PROCEDURE_STATE_DONE:
			return "", fmt.Errorf("%w: procedure %d was done before it could be undone", ErrFailed, id)
		}
		return "", err
	}
}

// Undrain waits until the cancelled drain of a node has ended.
func Undrain(node uint64) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		resp, err := c.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{NodeId: node})
		for _, p := range resp.GetProcedures() {
			if p.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK {
				return fmt.Sprintf("procedure %d undoes its changes", p.ProcedureId), nil
			}
		}
		return "", err
	}
}

// Decision waits until a decision was executed.
func Decision(id uint64) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		resp, err := c.Scheduler().GetDecision(ctx, &metasrvpb.GetDecisionRequest{DecisionId: id})
		if err != nil {
			return "", err
		}
		d := resp.GetDecision()
		state := strings.TrimSuffix(output.EnumPhrase(d.GetState(), "DECISION_STATE_")+": "+d.GetNote(), ": ")
		switch d.GetState() {
		case metasrvpb.DecisionState_DECISION_STATE_DONE:
			return "", nil
		case metasrvpb.DecisionState_DECISION_STATE_PROPOSED, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, metasrvpb.DecisionState_DECISION_STATE_RUNNING:
			return fmt.Sprintf("decision %d is %s", id, state), nil
		}
		return "", fmt.Errorf("%w: decision %d was not executed (%s)", ErrFailed, id, state)
	}
}

// Join waits until a new member has joined, and has published its address.
func Join(id string) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{})
		id := memberid.Resolve(resp.GetMembers(), id)
		switch i := slices.IndexFunc(resp.GetMembers(), func(m *metasrvpb.Member) bool { return m.GetId() == id }); {
		case err != nil:
			return "", err
		case i < 0:
			return "", fmt.Errorf("%w: %s is not a member of the cluster", ErrFailed, id)
		case resp.Members[i].GetGrpcAddr() == "":
			return "member " + id + " has not joined yet", nil
		}
		return "", nil
	}
}

// Promotion asks for the promotion of a member until it has caught up. A configuration index of 0
// matches any.
func Promotion(id string, index uint64) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		// A promotion holds up other membership changes, so don't try before the member runs.
		if pending, err := Join(id)(ctx, c); pending != "" || err != nil {
			return pending, err
		}
		_, err := c.Maintenance().PromoteMember(ctx, &metasrvpb.PromoteMemberRequest{Id: id, ConfigurationIndex: index})
		if errors.Is(err, metasrv.ErrMemberNotCaughtUp) {
			return err.Error(), nil
		}
		return "", err
	}
}

// Writer waits until a node writes for its group.
func Writer(group string, node uint64) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		resp, err := c.Cluster().ListGroups(ctx, &metasrvpb.ListGroupsRequest{})
		if err != nil {
			return "", err
		}
		for _, g := range resp.GetGroups() {
			switch elected := g.GetStatus().GetWriter().GetId() == node; {
			case g.GetStatus().GetName() != group:
			case elected && g.GetWriting():
				return "", nil
			case elected || g.GetSuccessor().GetId() == node:
				return fmt.Sprintf("node %d is taking over group %s", node, group), nil
			}
		}
		return "", fmt.Errorf("%w: node %d has not taken over group %s; see: metactl group list", ErrFailed, node, group)
	}
}

// Deletion waits until the datanodes have deleted a dropped table, unless the table is retained.
func Deletion(table *metasrvpb.Table) Condition {
	return func(ctx context.Context, c *client.Client) (string, error) {
		// The request names no schema, because the schema may be dropped too.
		resp, err := c.ListTables(ctx, &metasrvpb.ListTablesRequest{
			AllStates: true, NameContains: table.GetTableName().GetTableName(), View: metasrvpb.TableView_TABLE_VIEW_NAME,
		})
		for _, t := range resp.GetTables() {
			if t.Id == table.GetId() && t.State == metasrvpb.TableState_TABLE_STATE_DROPPING {
				return fmt.Sprintf("datanodes still have replicas of table %d", t.Id), nil
			}
		}
		return "", err
	}
}
