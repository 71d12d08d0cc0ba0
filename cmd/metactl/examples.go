package main

import "github.com/spf13/cobra"

// examples has command lines for the help and the manual pages, by the path of the command. Longer
// examples are in the definitions of their commands.
var examples = map[string]string{
	"status": "metactl status --endpoints 10.0.0.1:3002,10.0.0.2:3002",
	"hash":   "metactl hash",

	"session list": "metactl session list", "session ttl": "metactl session ttl 24h",

	"member list":            "metactl member list",
	"member add":             "metactl member add m4 --raft-addr 10.0.0.4:3003",
	"member promote":         "metactl member promote m4",
	"member remove":          "metactl member remove m2",
	"member update":          "metactl member update m2 --raft-addr m2.example.org:3003",
	"member transfer-leader": "metactl member transfer-leader m3",

	"snapshot save":    "metactl snapshot save before-upgrade.snap",
	"snapshot inspect": "metactl snapshot inspect before-upgrade.snap",
	"snapshot verify":  "metactl snapshot verify before-upgrade.snap",

	"quarantine show": "metactl quarantine show", "quarantine end": "metactl quarantine end 4830896148323016013",
	"maintenance off": "metactl maintenance off", "maintenance status": "metactl maintenance status",
	"auth status": "metactl auth status", "auth require": "metactl auth require", "token confirm": "metactl token confirm",
	"token list": "metactl token list", "token revoke": "metactl token revoke ann",
	"config get": "metactl config get",

	"node list":    "metactl node list --role datanode",
	"node get":     "metactl node get 3",
	"node load":    "metactl node load 3",
	"node drain":   "metactl node drain 3 --reason 'new disk' --wait",
	"node undrain": "metactl node undrain 3",
	"node remove":  "metactl node remove 3",

	"region list":            "metactl region list --problem",
	"region get":             "metactl region get 1024/0",
	"region load":            "metactl region load 1024/0",
	"region explain":         "metactl region explain 1024/0",
	"region migrate":         "metactl region migrate 1024/0 --from 1 --to 3",
	"region transfer-leader": "metactl region transfer-leader 1024/0 --to 2",
	"region add-replica":     "metactl region add-replica 1024/0 --node 4",
	"region remove-replica":  "metactl region remove-replica 1024/0 --node 4",

	"procedure list": "metactl procedure list --all", "procedure get": "metactl procedure get 5 --wait", "procedure cancel": "metactl procedure cancel 5",
	"decision get":     "metactl decision get 12",
	"scheduler status": "metactl scheduler status", "scheduler window clear": "metactl scheduler window clear",
	"scheduler rule list": "metactl scheduler rule list", "scheduler rule remove": "metactl scheduler rule remove near-writers",

	"catalog list": "metactl catalog list", "catalog get": "metactl catalog get greptime",
	"schema list": "metactl schema list", "schema get": "metactl schema get public",
	"table list":         "metactl table list -o json",
	"table get":          "metactl table get cpu",
	"table route":        "metactl table route greptime.public.cpu",
	"table load":         "metactl table load cpu",
	"table drop":         "metactl table drop cpu",
	"table set-replicas": "metactl table set-replicas cpu 3",

	"kv put": "metactl kv put config/retention 30d", "kv del": "metactl kv del config/retention --prev-kv", "kv watch": "metactl kv watch config/ --prefix",
	"lock list": "metactl lock list", "lock break": "metactl lock break backup",
	"election list": "metactl election list",
	"group list":    "metactl group list", "group elect": "metactl group elect shard-1 5",

	"bench put":          "metactl bench put --clients 64 --duration 30s",
	"bench txn":          "metactl bench txn --clients 64",
	"bench range":        "metactl bench range --read-level stale -o json",
	"bench watch":        "metactl bench watch",
	"bench route":        "metactl bench route",
	"bench create-table": "metactl bench create-table --count 1000",
	"bench heartbeat":    "metactl bench heartbeat",

	"cert create-ca":     "metactl cert create-ca",
	"cert create-member": "metactl cert create-member m1 --host 10.0.0.1",
	"cert create-client": "metactl cert create-client alice --role admin",
	"cert revoke":        "metactl cert revoke alice",
}

// addExamples adds the examples to the commands.
func addExamples(root *cobra.Command) {
	for path, example := range examples {
		commandAt(root, path).Example = "  " + example
	}
}
