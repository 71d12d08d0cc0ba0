package simulate

import (
	"bytes"
	"compress/gzip"
	"strings"
	"testing"
)

const small = `{"name":"small","step":60,"history":600,"duration":600,"copy_mbps":50,"copy_cost":0.6,
 "nodes":[{"capacity":100},{"capacity":100},{"capacity":100,"absent":true}],
 "regions":[{"table":0,"mb":10,"grow":1,"replicas":[0,1],"write":[{"series":"one","shift":0,"scale":9}],"read":[]}],
 "events":[{"at":60,"kind":"add","node":2}],
 "series":{"one":{"step":60,"values":[1]}}}`

func TestRead(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	z.Write([]byte(small))
	z.Close()
	for _, content := range []string{small, packed.String(), "\ufeff" + small} {
		s, err := Read(strings.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		if r := Play(s, BalanceByCount); r.PeakP50 != 0.09 {
			t.Errorf("the busiest node has %g", r.PeakP50)
		}
	}
}

func TestReadNamesTheCause(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	z.Write([]byte(small))
	z.Close()
	change := func(old, with string) string {
		if !strings.Contains(small, old) {
			t.Fatalf("the scenario has no %s", old)
		}
		return strings.Replace(small, old, with, 1)
	}
	for _, test := range []struct{ name, content, want string }{
		{"empty", "", "it is empty"},
		{"truncated", small[:200], "it ends in the middle: is the file complete?"},
		{"truncated gzip", packed.String()[:100], "it ends in the middle: is the file complete?"},
		{"not JSON", "nodes: 3", "it is not JSON at byte 2: invalid character 'o' in literal null (expecting 'u')"},
		{"a list", "[]", "it has a JSON array in place of a scenario"},
		{"null", "null", "it has null in place of a scenario"},
		{"two scenarios", small + small, "something follows the scenario"},
		{"unknown field", change(`"step":60`, `"stepp":60`), `unknown field "stepp"`},
		{"wrong type", change(`"mb":10`, `"mb":"10"`), "regions.0.mb can't be a JSON string; it must be a number"},
		{"labels as text", change(`"capacity":100`, `"capacity":100,"labels":"zone=a"`), `nodes.0.labels can't be a JSON string; it must be an object, such as {"name": value}`},
		{"a step with a fraction", change(`"step":60`, `"step":0.5`), "step can't be a JSON number 0.5; it must be a whole number"},
		{"step 0", change(`"step":60`, `"step":0`), "step is 0; it must be above 0"},
		{"no duration", change(`"duration":600,`, ""), "duration is 0; it must be at least one step"},
		{"too long", change(`"duration":600`, `"duration":60000000000`), "duration and history have more than 1000000 steps"},
		{"lifetime of no table", change(`"events"`, `"lifetimes":[{"table":1}],"events"`), "lifetimes[0] has table 1, which has no regions"},
		{"two lifetimes", change(`"events"`, `"lifetimes":[{"table":0},{"table":0}],"events"`), "lifetimes has table 0 twice"},
		{"negative lifetime", change(`"events"`, `"lifetimes":[{"table":0,"for":-1}],"events"`), "lifetimes[0].for is -1; it can't be negative"},
		{"no bandwidth", change(`"copy_mbps":50`, `"copy_mbps":0`), "copy_mbps is 0; it must be above 0"},
		{"no capacity", change(`"capacity":100`, `"capacity":0`), "nodes[0].capacity is 0; it must be above 0"},
		{"base CPU in percent", change(`"capacity":100`, `"capacity":100,"base_cpu":10`), "nodes[0].base_cpu is 10; it must be from 0 to below 1, such as 0.1 for 10 %"},
		{"noise in percent", change(`"step":60`, `"noise":10,"step":60`), "noise is 10; it must be from 0 to 1, such as 0.1 for 10 %"},
		{"negative lead cost", change(`"step":60`, `"lead_cost":-1,"step":60`), "lead_cost is -1; it can't be negative"},
		{"negative disk", change(`"capacity":100`, `"capacity":100,"disk_mb":-1`), "nodes[0].disk_mb is -1; it can't be negative"},
		{"empty rule", change(`"step":60`, `"rules":[{"name":"r"}],"step":60`), "rules[0] needs require, forbid or spread"},
		{"rule for no table", change(`"step":60`, `"rules":[{"spread":"zone","tables":[7]}],"step":60`), "rules[0].tables has table 7, which has no regions"},
		{"restart without a time", change(`"add","node":2`, `"restart","node":1`), "the event at 60 restarts a node for 0 seconds; for must be above 0"},
		{"no nodes", `{"step":60,"duration":60,"copy_mbps":1}`, "nodes has no node that is there at the beginning"},
		{"no such node", change("[0,1]", "[0,3]"), "regions[0].replicas has node 3; there are nodes 0 to 2"},
		{"absent node", change("[0,1]", "[0,2]"), "regions[0].replicas has node 2, which is absent at the beginning"},
		{"node twice", change("[0,1]", "[1,1]"), "regions[0].replicas has node 1 twice"},
		{"no replica", change("[0,1]", "[]"), "regions[0].replicas is empty"},
		{"unknown series", change(`"series":"one"`, `"series":"two"`), `regions[0].write or read names the series "two", which is not there`},
		{"series without values", change("[1]", "[]"), `series "one" needs a step above 0, and values`},
		{"unknown kind", change(`"add"`, `"Add"`), `the event at 60 has the kind "Add"; there are add, lose, slow and restart`},
		{"slow without factor", change(`"add"`, `"slow"`), "the event at 60 has the factor 0; it must be above 0"},
		{"node is there", change(`"node":2`, `"node":1`), "the event at 60 adds node 1, which is there"},
		{"node is not there", change(`"add"`, `"lose"`), "the event at 60 loses node 2, which is not there"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Read(strings.NewReader(test.content))
			if err == nil || err.Error() != test.want {
				t.Errorf("got  %v\nwant %s", err, test.want)
			}
		})
	}
}
