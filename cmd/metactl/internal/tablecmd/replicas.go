package tablecmd

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func tableSetReplicasCommand(env *ctl.Env) *cobra.Command {
	set := &metasrvpb.SetTableReplicas{}
	cmd := &cobra.Command{
		Use: "set-replicas NAME N", Args: usage.Args(cobra.ExactArgs(2), "the name of a table and a number of replicas"),
		ValidArgsFunction: complete.Tables(env),
		Short:             "Change how many replicas the regions of a table have",
		Long: `Changes how many replicas each region of a table has, including the region leader. Replicas are added on other nodes, or removed.
The region leader is never removed.`,
		Example: "  metactl table set-replicas cpu 3",
	}
	return procedurecmd.NewStarter(env, cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		name, err := tablearg.Parse(env, args[0])
		if err != nil {
			return nil, err
		}
		n, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil || n == 0 {
			return nil, usage.Errorf("%q is not a number of replicas", args[1])
		}
		set.TableName, set.Replicas = tablearg.ToProto(name), uint32(n)
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SetTableReplicas{SetTableReplicas: set}}, nil
	})
}
