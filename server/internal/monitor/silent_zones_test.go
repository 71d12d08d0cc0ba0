package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSilentZones(t *testing.T) {
	const brief, long = 4 * time.Second, time.Hour
	live := zoneProcess{zone: "a", datanode: 1}
	failed := func(zone string, id uint64) zoneProcess {
		return zoneProcess{zone: zone, datanode: id, silence: brief, hasFailed: true}
	}
	late := func(id uint64) zoneProcess { return zoneProcess{zone: "c", datanode: id, silence: 2 * time.Second} }
	stopped := func(id uint64) zoneProcess {
		return zoneProcess{zone: "c", datanode: id, silence: brief, hasFailed: true, hasStopped: true}
	}
	member := func(zone string, silence time.Duration) zoneProcess {
		return zoneProcess{zone: zone, member: "m3", silence: silence}
	}
	frontend := func(silence time.Duration) zoneProcess { return zoneProcess{zone: "c", frontend: 9, silence: silence} }
	three, six := failed("c", 3), failed("c", 6)
	for name, test := range map[string]struct {
		processes []zoneProcess
		// want has the datanodes, frontends, members and presumed members of each zone.
		want string
	}{
		"all processes":                       {[]zoneProcess{live, three, six, frontend(brief), member("c", long)}, "c [3 6] [9] [m3] []"},
		"a member without a zone":             {[]zoneProcess{live, three, six, member("", brief)}, "c [3 6] [] [] [m3]"},
		"a member that failed long before":    {[]zoneProcess{live, three, six, member("", long)}, "c [3 6] [] [] []"},
		"a member of another zone":            {[]zoneProcess{live, three, six, member("a", brief)}, "c [3 6] [] [] []"},
		"a frontend that was replaced":        {[]zoneProcess{live, three, frontend(long)}, ""},
		"one datanode has failed so far":      {[]zoneProcess{live, three, late(6)}, "c [3 6] [] [] []"},
		"late heartbeats":                     {[]zoneProcess{live, late(3), late(6)}, ""},
		"late heartbeats and a member":        {[]zoneProcess{live, late(3), late(6), member("", time.Second)}, "c [3 6] [] [] [m3]"},
		"a datanode responds":                 {[]zoneProcess{live, three, six, {zone: "c", datanode: 7}}, ""},
		"a frontend responds":                 {[]zoneProcess{live, three, six, frontend(0)}, ""},
		"the member responds":                 {[]zoneProcess{live, three, six, member("c", 0)}, ""},
		"the only datanode":                   {[]zoneProcess{live, three}, ""},
		"the only datanode and a member":      {[]zoneProcess{live, three, member("", brief)}, "c [3] [] [] [m3]"},
		"orderly stops":                       {[]zoneProcess{live, stopped(3), stopped(6), member("", brief)}, ""},
		"the only zone":                       {[]zoneProcess{three, six, member("", 0)}, ""},
		"the only zone apart from the leader": {[]zoneProcess{three, six, member("a", 0)}, "c [3 6] [] [] []"},
		"no labels":                           {[]zoneProcess{live, failed("", 3), failed("", 6)}, ""},
		"two zones":                           {[]zoneProcess{live, three, six, failed("b", 2), member("", brief)}, "b [2] [] [] [m3], c [3 6] [] [] []"},
	} {
		var got []string
		for _, z := range silentZones(slices.Clone(test.processes), 4*time.Second, time.Now()) {
			got = append(got, fmt.Sprint(z.Name, " ", z.DatanodeIds, z.FrontendIds, z.MemberIds, z.PresumedMemberIds))
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
