package regionsim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// firstExtra is the number of the first extra event of a schedule.
const firstExtra = 100

// constraints has the initial placement constraints of a schedule. With the zero value, datanodes
// have no zones, and the limits of copies are the defaults.
type constraints struct {
	// zones are assigned to the datanodes round-robin. "" means no zone. If there are zones, the
	// datanodes also state their capacity.
	zones []string
	// limits has the limits of copies that the operator sets, or nil.
	limits *metasrvpb.SchedulerLimits
}

// constrain adds constraints and events of the extra kinds to two of three schedules. It has its
// own stream of random numbers, and its events have no pauses. So the other events stay the same.
func (s *schedule) constrain(extras []faultKind) {
	r := rand.New(rand.NewPCG(s.seed, 2))
	if len(extras) == 0 || r.IntN(3) == 0 {
		return
	}
	s.zones = [][]string{{"a", "b", "c"}, {"a", "a", "b", "c"}, {"a", "a", "b", "b"}, {"a", "b", "c", "a", ""}}[r.IntN(4)]
	if r.IntN(2) == 0 {
		s.limits = &metasrvpb.SchedulerLimits{Copies: new(r.Uint32N(3)), CopiesPerNode: new(1 + r.Uint32N(2))}
	}
	for i := range 4 + r.IntN(10) {
		e := event{number: firstExtra + i, kind: extras[r.IntN(len(extras))], seed: r.Uint64()}
		// Early positions in the schedule are more likely, so that more faults happen under the
		// constraints.
		s.events = slices.Insert(s.events, min(r.IntN(len(s.events)), r.IntN(len(s.events))), e)
	}
}

// setZoneAndCapacity gives a new datanode the zone and the capacity that the schedule asks for.
func (c *cluster) setZoneAndCapacity(n *datanode) {
	if c.loadWindow > 0 || len(c.zones) > 0 {
		withLoadReports(n)
	}
	if len(c.zones) > 0 {
		n.zone = c.zones[(n.id-1)%uint64(len(c.zones))]
		n.capacity.DiskBytes = 1 << 40
	}
}

// falsifyNodeInfo changes what a broken datanode says about itself. metasrv then acts like a build
// that ignores labels or capacities.
func (c *cluster) falsifyNodeInfo(info *metasrvpb.NodeInfo) {
	switch c.broken {
	case "labels":
		info.Labels["zone"] = "a"
	case "capacity":
		info.Capacity = proto.CloneOf(info.GetCapacity())
		info.Capacity.RcusPerSecond *= 100
	}
}

func (f *fault) schedule(request *metasrvpb.ConfigureSchedulerRequest) bool {
	return f.ask(fmt.Sprint(request), func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		_, err := f.operator.Scheduler().ConfigureScheduler(ctx, request)
		return err
	})
}

// limitCopies sets the limits of copies, if the schedule has some.
func (c *cluster) limitCopies() {
	request := &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: c.limits}}
	if f := (&fault{cluster: c}); c.limits != nil && (c.broken == "limits" || f.schedule(request)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.copyLimits = c.limits
	}
}

func (f *fault) putRule(rule *metasrvpb.PlacementRule) {
	f.schedule(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}})
}

func (f *fault) removeRule(name string) {
	f.schedule(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_RemoveRule{RemoveRule: name}})
}

// removeRules removes all rules, because regions may lack replicas while a rule forbids nodes.
func (f *fault) removeRules() {
	for _, rule := range rulesIn(f.quorum.View()) {
		f.removeRule(rule.GetName())
	}
}

// changeRules sets, replaces or removes one of three rules. Some rules can't be followed, and some
// contradict each other.
func (f *fault) changeRules() {
	rule := &metasrvpb.PlacementRule{Name: fmt.Sprint("rule-", f.random.IntN(3))}
	labels := []map[string]string{{"zone": "a"}, {"zone": "b"}, {"zone": "c"}, {"side": "0"}, {"side": "1"}}[f.random.IntN(5)]
	switch f.random.IntN(7) {
	case 0:
		f.removeRule(rule.GetName())
		return
	case 1:
		rule.Require = labels
	case 2, 3:
		rule.Forbid = labels
	case 4:
		rule.Spread = []string{"zone", "side"}[f.random.IntN(2)]
	case 5:
		rule.Leaders, rule.Require = true, labels
	case 6:
		rule.Leaders, rule.Forbid = true, labels
	}
	if f.random.IntN(3) == 0 {
		f.mu.Lock()
		rule.TableName = clienttest.TableName(f.tables[f.random.IntN(len(f.tables))])
		f.mu.Unlock()
	}
	f.putRule(rule)
}

// reserve creates a table whose replicas each reserve 30 to 70 % of a datanode. So the capacity is
// soon used up.
func (f *fault) reserve() {
	regions, option := 1+f.random.Uint32N(2), []string{catalog.OptionRCUs, catalog.OptionRCUs, catalog.OptionWCUs}[f.random.IntN(3)]
	request := clienttest.HashTable(fmt.Sprintf("r%x", f.random.Uint32()), regions, 1+f.random.Uint32N(2))
	reserving(option, regions*(30+10*f.random.Uint32N(5)))(request)
	f.mu.Lock()
	enough := len(f.tables) >= 8
	f.mu.Unlock()
	if !enough {
		_, err := f.createTable(request)
		f.note("table %s is created with %v: %v", request.GetTableName().GetTableName(), request.GetSchema().GetOptions(), err)
	}
}

// reserving makes a new table reserve some units a second.
func reserving(option string, units uint32) func(*metasrvpb.CreateRequest) {
	return func(r *metasrvpb.CreateRequest) { r.Schema.Options = map[string]string{option: fmt.Sprint(units)} }
}
