package simulate

import (
	"math"
	"math/rand/v2"
	"slices"
)

const (
	testDay = 24 * hour
	// disturbed is the time of the event or of the change of load that a kind is named for.
	disturbed = 8 * hour
)

// kinds are the kinds of generated scenarios. Each one begins with its regions placed at random.
var kinds = []string{"steady", "daily", "burst", "hot table", "unequal", "add", "lose", "growth", "slow"}

// generated returns a scenario of one day with 15 regions for each node. The same arguments give
// the same scenario. Each kind has its own random numbers, so the kinds are independent samples.
func generated(kind string, nodes int, seed uint64) *Scenario {
	r := rand.New(rand.NewPCG(seed, uint64(slices.Index(kinds, kind))))
	s := &Scenario{
		Name: kind, Step: 60, History: 5 * testDay, Duration: testDay, CopyMBps: 50, CopyCost: 0.6,
		Series: map[string]Series{"one": {Step: 60, Values: []float64{1}}},
	}
	for i := range nodes {
		s.Nodes = append(s.Nodes, Node{Capacity: 1000})
		if kind == "unequal" {
			s.Nodes[i].Capacity = []float64{500, 1000, 1500}[i%3]
		}
	}
	shapes := []string{"office", "evening", "wandering", "jobs", "noise"}
	for _, name := range shapes {
		s.Series[name] = shape(name, r)
	}
	if kind == "daily" {
		shapes = []string{"office", "evening"}
	}
	sum := 0.0
	for i := range 15 * nodes {
		region := Region{Table: i / 5, MB: 1000 + 6000*r.Float64(), Grow: 2, FollowerReads: i/5%3 == 0, Replicas: r.Perm(nodes)[:1+r.IntN(3)]}
		// Without the limit, some seeds give one region most of a node's load, and no move helps.
		load := math.Exp(min(r.NormFloat64(), 1.5))
		sum += load * (float64(len(region.Replicas)) + 1)
		table := shapes[i/5%len(shapes)]
		region.Write = parts(r, table, i/5, load)
		region.Read = parts(r, table, i/5, load)
		s.Regions = append(s.Regions, region)
	}
	// The nodes are at 50 % utilisation.
	for i := range s.Regions {
		for _, p := range [][]Part{s.Regions[i].Write, s.Regions[i].Read} {
			for k := range p {
				p[k].Scale *= 500 * float64(nodes) / sum
			}
		}
	}
	s.disturb(kind)
	return s
}

// parts mixes the shape of a table with noise of the region.
func parts(r *rand.Rand, shape string, table int, load float64) []Part {
	return []Part{
		{Series: shape, Shift: float64(table * 5000), Scale: load * 0.9},
		{Series: "noise", Shift: float64(r.IntN(10 * testDay)), Scale: load * 0.1},
	}
}

// disturb adds what the kind of the scenario is named for.
func (s *Scenario) disturb(kind string) {
	extra := func(regions int, scale float64, value func(t int64) float64) {
		values := make([]float64, (s.History+s.Duration)/300)
		for i := range values {
			values[i] = value(int64(i) * 300)
		}
		s.Series["extra"] = Series{Step: 300, Values: values}
		for i := range s.Regions[:regions] {
			s.Regions[i].Write = append(s.Regions[i].Write, Part{Series: "extra", Scale: scale})
		}
	}
	switch kind {
	case "burst":
		extra(5, 40, func(t int64) float64 { return bit(t%(6*hour) < hour && t < s.Duration) })
	case "hot table":
		extra(5, 30, func(t int64) float64 { return bit(t > disturbed && t < s.Duration) })
	case "growth":
		extra(20, 20, func(t int64) float64 { return float64(t) / float64(s.Duration) * bit(t < s.Duration) })
	case "add":
		s.Nodes = append(s.Nodes, Node{Capacity: 1000, Absent: true})
		s.Events = []Event{{At: disturbed, Kind: EventAdd, Node: len(s.Nodes) - 1}}
	case "lose":
		s.Events = []Event{{At: disturbed, Kind: EventLose, Node: 2}}
	case "slow":
		s.Events = []Event{{At: disturbed, Kind: EventSlow, Node: 2, Factor: 0.6}, {At: 2 * disturbed, Kind: EventSlow, Node: 2, Factor: 1}}
	}
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// shape returns ten days of a load whose mean is about 1.
func shape(name string, r *rand.Rand) Series {
	s := Series{Step: 300, Values: make([]float64, 10*testDay/300)}
	level := 0.0
	for i := range s.Values {
		t := float64(i%(testDay/300)) / (testDay / 300) // of the day
		noise := r.NormFloat64()
		switch name {
		case "office":
			s.Values[i] = 0.5 + 1.5*bit(t > 0.35 && t < 0.7) + 0.1*noise
		case "evening":
			s.Values[i] = 1 - 0.7*math.Cos(2*math.Pi*(t-0.3)) + 0.1*noise
		case "wandering":
			level = 0.995*level + 0.05*noise
			s.Values[i] = math.Exp(level)
		case "jobs":
			s.Values[i] = 0.8 + 2*bit(i%36 < 4) + 0.1*noise
		case "noise":
			s.Values[i] = max(0, 1+0.5*noise)
		}
	}
	return s
}
