package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/auditcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/authcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/backupcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/benchcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/catalogcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/certcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/checkcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/configcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/dataversioncmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/debugcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/decisioncmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/eventscmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/hashcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/kvcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/lockcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/membercmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/nodecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/productioncmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/quarantinecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/regioncmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/rootcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/schedulercmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/simulatecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/statuscmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/topcmd"
)

// run executes one command line and returns the exit code.
func run(ctx context.Context, env *ctl.Env, args []string, getenv func(string) string) int {
	return rootcmd.Execute(ctx, env, rootCommand(env, getenv), args)
}

// rootCommand returns the tree of all commands.
func rootCommand(env *ctl.Env, getenv func(string) string) *cobra.Command {
	return rootcmd.New(env, getenv,
		rootcmd.NewTopic("Health and Diagnosis", statuscmd.New(env), eventscmd.New(env), topcmd.New(env), hashcmd.New(env), debugcmd.New(env, run)),
		rootcmd.NewTopic("Cluster", membercmd.New(env), nodecmd.New(env), nodecmd.NewGroup(env), configcmd.New(env), configcmd.NewMaintenance(env),
			dataversioncmd.New(env), productioncmd.New(env)),
		rootcmd.NewTopic("Tables and Regions", catalogcmd.New(env), catalogcmd.NewSchema(env), tablecmd.New(env), regioncmd.New(env)),
		rootcmd.NewTopic("Scheduling", schedulercmd.New(env), decisioncmd.New(env, getenv), procedurecmd.New(env)),
		rootcmd.NewTopic("Backup and Restore", backupcmd.New(env), backupcmd.NewSnapshot(env), quarantinecmd.New(env)),
		rootcmd.NewTopic("Security", authcmd.New(env), authcmd.NewToken(env), certcmd.New(env), auditcmd.New(env)),
		rootcmd.NewTopic("Keys and Locks", kvcmd.New(env), lockcmd.New(env), lockcmd.NewElection(env), lockcmd.NewSession(env)),
		rootcmd.NewTopic("Tests and Simulation", benchcmd.New(env), checkcmd.New(env), simulatecmd.New(env), simulatecmd.NewScenario(env)),
	)
}
