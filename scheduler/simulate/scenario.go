package simulate

import "slices"

// Scenario is a cluster with its load over time. Times are in seconds, and 0 is the time of the
// first step. Nodes, regions and tables are named by their positions, which begin at 0.
type Scenario struct {
	Name string `json:"name"`
	// Step is the time between two steps.
	Step int64 `json:"step"`
	// History is how long before 0 the policy knows the loads of the regions.
	History  int64 `json:"history"`
	Duration int64 `json:"duration"`
	// CopyMBps is the bandwidth that all copies of a node share, in MB/s.
	CopyMBps float64 `json:"copy_mbps"`
	// CopyCost is the load on each end of a copy for each MB/s.
	CopyCost float64 `json:"copy_cost"`
	// LeadCost is the load of leading a region with followers, relative to its writes. No node
	// reports it.
	LeadCost float64 `json:"lead_cost,omitempty"`
	// Noise is the standard deviation of the CPU usage that a node reports in a step, relative to
	// the true one.
	Noise   float64           `json:"noise,omitempty"`
	Rules   []Rule            `json:"rules,omitempty"`
	Nodes   []Node            `json:"nodes"`
	Regions []Region          `json:"regions"`
	Events  []Event           `json:"events"`
	Series  map[string]Series `json:"series"`
}

// Node is a datanode of a scenario.
type Node struct {
	// Capacity is the load at which the node is fully used.
	Capacity float64 `json:"capacity"`
	// Absent means that the node is not there until an event adds it.
	Absent bool `json:"absent,omitempty"`
	// Unstated means that the node doesn't report its capacity.
	Unstated bool `json:"unstated,omitempty"`
	// BaseCPU is the background CPU usage that the node reports on top of its load. The stats
	// exclude it.
	BaseCPU float64 `json:"base_cpu,omitempty"`
	// Labels are matched by placement rules. The labels zone, rack and host are failure domains.
	// The pointer keeps nodes comparable.
	Labels *map[string]string `json:"labels,omitempty"`
	// DiskMB is the size of the disk, or 0 if it is unknown.
	DiskMB float64 `json:"disk_mb,omitempty"`
}

func (n Node) labels() map[string]string {
	if n.Labels == nil {
		return nil
	}
	return *n.Labels
}

// Rule is a placement rule. Its fields mean the same as those of placement.Rule.
type Rule struct {
	Name    string            `json:"name"`
	Require map[string]string `json:"require,omitempty"`
	Forbid  map[string]string `json:"forbid,omitempty"`
	Spread  string            `json:"spread,omitempty"`
	Leaders bool              `json:"leaders,omitempty"`
	// Tables are the tables to which the rule applies. Empty means all tables.
	Tables []int `json:"tables,omitempty"`
}

// rulesOf returns the positions of the rules that apply to a table.
func (s *Scenario) rulesOf(table int) (positions []int) {
	for i, r := range s.Rules {
		if len(r.Tables) == 0 || slices.Contains(r.Tables, table) {
			positions = append(positions, i)
		}
	}
	return positions
}

// Region is a region of a scenario.
type Region struct {
	Table int `json:"table"`
	// MB is the size at the beginning.
	MB float64 `json:"mb"`
	// Grow is how many MB the region grows for each unit of write load in an hour.
	Grow float64 `json:"grow"`
	// FollowerReads means that the followers serve the reads, if there are any.
	FollowerReads bool `json:"follower_reads,omitempty"`
	// Replicas are the nodes with a replica. The first one leads.
	Replicas []int  `json:"replicas"`
	Write    []Part `json:"write"`
	Read     []Part `json:"read"`
}

// Part is one part of a load: a series, shifted in time and scaled.
type Part struct {
	Series string  `json:"series"`
	Shift  float64 `json:"shift"`
	Scale  float64 `json:"scale"`
}

// Series has values at equal distances. Between two values it is linear, and after the last value
// it begins again.
type Series struct {
	Step   float64   `json:"step"`
	Values []float64 `json:"values"`
}

// The kinds of events.
const (
	// EventAdd adds an absent node.
	EventAdd = "add"
	// EventLose loses a node with its replicas.
	EventLose = "lose"
	// EventSlow changes the capacity of a node to its initial capacity × Factor. The node doesn't
	// report the change.
	EventSlow = "slow"
	// EventRestart takes a node away for the time For. After more than 10 minutes it returns
	// without replicas.
	EventRestart = "restart"
)

// Event is something that happens to a node.
type Event struct {
	At     int64   `json:"at"`
	Kind   string  `json:"kind"`
	Node   int     `json:"node"`
	Factor float64 `json:"factor,omitempty"`
	For    int64   `json:"for,omitempty"`
}
