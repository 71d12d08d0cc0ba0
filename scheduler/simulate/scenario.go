package simulate

import "slices"

// Scenario describes a cluster and its load over time. Times are in seconds from the first step.
// Nodes, regions and tables are identified by zero-based indexes.
type Scenario struct {
	Name string `json:"name"`
	// Step is the length of one simulation step, in seconds.
	Step int64 `json:"step"`
	// History is the length of the warm-up period before time 0, which fills the load histories.
	History  int64 `json:"history"`
	Duration int64 `json:"duration"`
	// CoarseHistory plays the warm-up in steps of a load window, except for its last two hours.
	CoarseHistory bool `json:"coarse_history,omitempty"`
	// CopyMBps is each node's total bandwidth for replica copies, in MB/s.
	CopyMBps float64 `json:"copy_mbps"`
	// CopyCost is the load that a replica copy adds to both its source and its target, per MB/s.
	CopyCost float64 `json:"copy_cost"`
	// LeadCost is a region leader's replication overhead, as a fraction of the region's write load.
	// Nodes don't report it as load.
	LeadCost float64 `json:"lead_cost,omitempty"`
	// Noise is the relative standard deviation of the random error in the reported CPU usage.
	Noise   float64           `json:"noise,omitempty"`
	Rules   []Rule            `json:"rules,omitempty"`
	Nodes   []Node            `json:"nodes"`
	Regions []Region          `json:"regions"`
	Events  []Event           `json:"events"`
	Series  map[string]Series `json:"series"`
	// Lifetimes lists the tables that are created or dropped. All other tables always exist.
	Lifetimes []Lifetime `json:"lifetimes,omitempty"`
	// Split sets the policy split to auto. SplitMB is its size limit, or 0 for the default.
	Split   bool    `json:"split,omitempty"`
	SplitMB float64 `json:"split_mb,omitempty"`
	// Autoscale sets the policy capacity to auto. A simulated platform follows its advice with the
	// absent nodes that no event names.
	Autoscale bool `json:"autoscale,omitempty"`
}

// Node is a datanode of a scenario.
type Node struct {
	// Capacity is the load at which the node is fully used.
	Capacity float64 `json:"capacity"`
	// Absent means that the node is offline until an EventAdd adds it.
	Absent bool `json:"absent,omitempty"`
	// Unstated means that the node doesn't report its capacity.
	Unstated bool `json:"unstated,omitempty"`
	// BaseCPU is the background CPU usage that the node reports on top of its load. The stats
	// exclude it.
	BaseCPU float64 `json:"base_cpu,omitempty"`
	// Labels are matched by placement rules. The labels zone, rack and host define failure domains.
	// The field is a pointer so that Node stays comparable with ==.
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

// Rule is the JSON form of a placement.Rule.
type Rule struct {
	Name    string            `json:"name"`
	Require map[string]string `json:"require,omitempty"`
	Forbid  map[string]string `json:"forbid,omitempty"`
	Spread  string            `json:"spread,omitempty"`
	Leaders bool              `json:"leaders,omitempty"`
	// Tables are the tables to which the rule applies. Empty means all tables.
	Tables []int `json:"tables,omitempty"`
}

// rulesOf returns the indexes in s.Rules of the rules that apply to table.
func (s *Scenario) rulesOf(table int) (positions []int) {
	for i, r := range s.Rules {
		if len(r.Tables) == 0 || slices.Contains(r.Tables, table) {
			positions = append(positions, i)
		}
	}
	return positions
}

// Region describes a simulated region: its size, initial placement and load.
type Region struct {
	Table int `json:"table"`
	// MB is the initial size in megabytes.
	MB float64 `json:"mb"`
	// Grow is the growth rate, in MB per hour per unit of write load.
	Grow float64 `json:"grow"`
	// FollowerReads means that followers serve the reads, unless the region has only one replica.
	FollowerReads bool `json:"follower_reads,omitempty"`
	// Replicas lists the indexes of the nodes that host a replica, leader first.
	Replicas []int  `json:"replicas"`
	Write    []Part `json:"write"`
	Read     []Part `json:"read"`
	// HotKey means that one key has all of the load, so that no split divides it.
	HotKey bool `json:"hot_key,omitempty"`
}

// Part is one additive term of a region's load: a named Series, shifted in time and scaled.
type Part struct {
	Series string  `json:"series"`
	Shift  float64 `json:"shift"`
	Scale  float64 `json:"scale"`
}

// Series is a periodic time series with one value every Step seconds, linearly interpolated.
type Series struct {
	Step   float64   `json:"step"`
	Values []float64 `json:"values"`
}

// Values of Event.Kind.
const (
	// EventAdd brings an absent node online.
	EventAdd = "add"
	// EventLose simulates the failure of a node and the loss of its replicas.
	EventLose = "lose"
	// EventSlow changes the capacity of a node to its initial capacity × Factor. The node doesn't
	// report the change.
	EventSlow = "slow"
	// EventRestart takes a node offline for Event.For seconds. If the outage exceeds 10 minutes,
	// the node comes back without replicas.
	EventRestart = "restart"
)

// Event is a scheduled addition, failure, slowdown or restart of a node.
type Event struct {
	At     int64   `json:"at"`
	Kind   string  `json:"kind"`
	Node   int     `json:"node"`
	Factor float64 `json:"factor,omitempty"`
	For    int64   `json:"for,omitempty"`
}
