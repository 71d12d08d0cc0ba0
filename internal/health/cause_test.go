package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestDatanodeCauses(t *testing.T) {
	// Each letter is a datanode in the zone of that name. A capital letter is down.
	for zones, want := range map[string][]string{
		"aabb":      nil,
		"aAbb":      {"datanode 2 at host is down"},
		"aAbB":      {"datanodes 2 and 4 are down"},
		"aB":        {`It is the only datanode of zone "b"`},
		"aABB":      {`zone "b" is down: its datanodes 3 and 4`, "datanode 2 at"},
		"AABB":      {"all datanodes are down: datanodes 1, 2, 3 and 4"},
		"AABBCCDDe": {`zone "a"`, `zone "b"`, `zone "c"`, "datanodes 7 and 8"},

		strings.Repeat("A", 500) + "a": {"19, 20 and 480 more are down"},
	} {
		var nodes []Datanode
		for i, letter := range strings.Split(zones, "") {
			n := Datanode{ID: metasrv.NodeID(i + 1), Addr: "host", Zone: strings.ToLower(letter), HasData: true}
			if n.Zone != letter {
				n.SilentSince = time.Unix(1, 0)
			}
			nodes = append(nodes, n)
		}
		if got := Texts(DatanodeCauses(nodes)); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestMajorityCountsOnlyVoters(t *testing.T) {
	members := []Member{{ID: "m1", Voter: true}, {ID: "m2", Voter: true}, {ID: "m3", Voter: true}, {ID: "m4"}}
	for other, want := range map[string]string{"m3": "member m1 can't reach a majority", "m4": "member m1 gets no response from members m2 and m4"} {
		if got := MemberCauses("m1", members, map[string]time.Time{"m2": {}, other: {}})[0].String(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOutageNamesItsTables(t *testing.T) {
	many := &metasrvpb.NameSample{}
	for range 1000 {
		AddName(many, metasrv.TableName{Catalog: "c", Schema: "s", Table: "t"})
	}
	for _, test := range []struct {
		tables *metasrvpb.NameSample
		says   string
		outage bool
	}{{nil, "", true}, {many, "c.s.t and 990 more)", true}, {&metasrvpb.NameSample{}, "only dropped tables", false}} {
		r := &metasrvpb.RegionRemedy{Tables: test.tables}
		for _, p := range FromProtos(ToProtos([]Problem{RegionsLost(1, r), RegionsUnwritable(1, r), RegionsReadOnly(1, r, true)})) {
			if p.IsOutage() != test.outage || !strings.Contains(p.description, test.says) {
				t.Errorf("%q is an outage: %t", p, p.IsOutage())
			}
		}
	}
}
