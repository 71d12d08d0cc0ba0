package rootcmd

import (
	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

func foreignCommandStubs() []*cobra.Command {
	var cmds []*cobra.Command
	for _, h := range []usage.Hint{
		{Name: "endpoint", Equivalent: "metactl status", ByArgument: map[string]string{"hashkv": "metactl hash"}},
		{Name: "health", Equivalent: "metactl status"},
		{Name: "cluster", Equivalent: "metactl status"},
		{Name: "alarm", Equivalent: "metactl status"},
		{Name: "store", Equivalent: "metactl node list"},
		{Name: "stores", Equivalent: "metactl node list"},
		{Name: "operator", Equivalent: "metactl procedure list"},
		{Name: "hot", Equivalent: "metactl top"},
		{Name: "route", Equivalent: "metactl table route NAME"},
		{Name: "drop", Equivalent: "metactl table drop NAME"},
		{Name: "get", Equivalent: "metactl kv get KEY"},
		{Name: "put", Equivalent: "metactl kv put KEY VALUE"},
		{Name: "del", Equivalent: "metactl kv del KEY"},
		{Name: "txn", Equivalent: "metactl kv txn"},
		{Name: "watch", Equivalent: "metactl kv watch KEY"},
		{Name: "move-leader", Equivalent: "metactl member transfer-leader ID"},
		{Name: "elect", Equivalent: "metactl election list"},
		{Name: "lease", Equivalent: "metactl lock list; only locks and elections end with their holders"},
		{Name: "restore", Equivalent: "metactl backup restore FILE, on the machine of the new member"},
		{Name: "compaction", Equivalent: "nothing, because old revisions are removed automatically"},
		{Name: "defrag", Equivalent: "nothing, because the files need no defragmentation"},
	} {
		cmds = append(cmds, usage.Stub(h))
	}
	return cmds
}
