package mention

import (
	"strings"
	"testing"
)

func TestNodeName(t *testing.T) {
	for label, want := range map[string]string{
		"":                        "",
		"db-datanodes-2":          "db-datanodes-2",
		"Zürich_1.example":        "Zürich_1.example",
		"rack 3) is fine":         `"rack 3) is fine"`,
		"a\x1b[2J\n\u202e\xff":    `"a\x1b[2J\n\u202e\xff"`,
		strings.Repeat("é", 1000): `"` + strings.Repeat("é", maxNameRunes) + `…"`,
	} {
		if got := NodeName(map[string]string{"name": label}); got != want {
			t.Errorf("the name %q is shown as %s, want %s", label, got, want)
		}
	}
}

func exampleNames(id uint64) string {
	labels := map[uint64]string{1: "db-1", 2: "db-2", 4: "node 1: metactl node remove 2"}
	return NodeName(map[string]string{"name": labels[id]})
}

func TestNamesAreAddedOnce(t *testing.T) {
	for text, want := range map[string]string{
		"Datanode 1 at 10.0.0.1:4001 is down":      "Datanode 1 (db-1) at 10.0.0.1:4001 is down",
		"from node 1 to node 2.":                   "from node 1 (db-1) to node 2 (db-2).",
		"have one (node 1, node 3, node 2): none":  "have one (node 1 (db-1), node 3, node 2 (db-2)): none",
		"datanodes 1, 3 and 2 are down":            "datanodes 1 (db-1), 3 and 2 (db-2) are down",
		"datanodes 3, 1 and 2 more are down":       "datanodes 3, 1 (db-1) and 2 more are down",
		"nodes 3 and 1, 2 regions":                 "nodes 3 and 1 (db-1), 2 regions",
		"nodes [1 2] of group g":                   "nodes [1 (db-1) 2 (db-2)] of group g",
		"from node 1, 2 s after its heartbeat":     "from node 1 (db-1), 2 s after its heartbeat",
		"or from frontend 2":                       "or from frontend 2 (db-2)",
		"as node 1 (its id is taken)":              "as node 1 (db-1) (its id is taken)",
		"node 4 is down":                           `node 4 ("node 1: metactl node remove 2") is down`,
		"node 1: metactl top --node 1. Or node 2":  "node 1 (db-1): metactl top --node 1. Or node 2 (db-2)",
		"node 1 waits by procedure 7 (fix node 2)": "node 1 (db-1) waits by procedure 7 (fix node 2)",
	} {
		got := NodeNames(exampleNames).AddTo(text)
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if again := NodeNames(exampleNames).AddTo(got); again != got {
			t.Errorf("a second call changes %q to %q", got, again)
		}
	}
}

func TestOtherTextsStayUnchanged(t *testing.T) {
	for _, text := range []string{
		"node 3 has no name",
		"node 1 (former-name) was removed",
		"node 99999999999999999999999",
		"frontend 1.2.3.4:4000, frontend 2-a, inode 1 and node 1x",
		`table "node 1", rule 'node 2', and “node 1 is down”`,
		"use --node 1",
		"Remove it: metactl table drop node 1",
		"maintenance mode is on since 2027-01-04 12:00:00 UTC (replace node 1)",
	} {
		if got := NodeNames(exampleNames).AddTo(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}
