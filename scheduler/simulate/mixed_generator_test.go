package simulate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

const (
	// standardCapacity is the capacity of a standard node.
	standardCapacity = 1000
	// sparesPerKind is the number of absent nodes for each combination of tier and zone.
	sparesPerKind = 3
)

// mixer generates a scenario from randomly chosen ingredients.
type mixer struct {
	*Scenario
	random      *rand.Rand
	ingredients []string
	zones       []string
	// replicas has the number of replicas of each table.
	replicas []int
	// ssdNodes and ssdCapacity describe the live nodes of the main tier.
	ssdNodes    int
	ssdCapacity float64
}

// mixedScenario returns the scenario of a seed. Its name lists its ingredients.
func mixedScenario(t testing.TB, seed uint64) *Scenario {
	t.Helper()
	m := &mixer{random: rand.New(rand.NewPCG(seed, 0)), Scenario: &Scenario{
		Step: 60, History: 4 * oneDay, CoarseHistory: true, Duration: 2 * oneDay, CopyMBps: 50, CopyCost: 0.6,
		Split: true, Autoscale: true, Series: map[string]Series{},
	}}
	m.addSSDNodes()
	m.addBaseLoad()
	for _, ingredient := range []struct {
		name string
		add  func()
	}{
		{"growth", m.addGrowth}, {"steps", m.addSteps}, {"bursts", m.addBursts}, {"daily jobs", m.addDailyJobs},
		{"daily tables", m.addDailyTables}, {"temporary tables", m.addTemporaryTables}, {"rules", m.addRules}, {"tiers", m.addHDDTier},
	} {
		if m.draws(ingredient.name, 0.3) {
			ingredient.add()
		}
	}
	m.Name = strings.Join(m.ingredients, ", ")
	m.placeTables(t)
	if err := m.validate(); err != nil {
		t.Fatalf("seed %d (%s): %v", seed, m.Name, err)
	}
	return m.Scenario
}

// draws decides whether the scenario has an ingredient.
func (m *mixer) draws(ingredient string, probability float64) bool {
	drawn := m.random.Float64() < probability
	if drawn {
		m.ingredients = append(m.ingredients, ingredient)
	}
	return drawn
}

func (m *mixer) between(low, high float64) float64 { return low + (high-low)*m.random.Float64() }

func (m *mixer) addSSDNodes() {
	m.ssdNodes = 6 + m.random.IntN(10)
	if m.random.IntN(8) == 0 {
		m.ssdNodes = 33 + m.random.IntN(10)
	}
	m.ingredients = append(m.ingredients, fmt.Sprint(m.ssdNodes, " nodes"))
	m.zones = []string{"a"}
	if m.draws("unequal zones", 0.35) {
		m.zones = []string{"a", "b", "c", "a", "b", "a", "c", "b", "a"}
	} else if m.draws("zones", 0.5) {
		m.zones = []string{"a", "b", "c"}
	}
	sizes := []float64{1}
	if m.draws("unequal nodes", 0.35) {
		sizes = []float64{0.5, 1, 1, 1, 2, 2, 4}
	}
	m.ssdCapacity = m.addNodes("ssd", m.ssdNodes, sizes)
	if m.draws("noisy CPU", 0.3) {
		m.Noise, m.LeadCost = 0.05, 0.05
	}
}

// addNodes adds a tier and its spare nodes, and returns its capacity.
func (m *mixer) addNodes(tier string, count int, sizes []float64) (capacity float64) {
	for i := range count {
		zone, size := m.zones[i%len(m.zones)], sizes[m.random.IntN(len(sizes))]
		n := Node{Capacity: size * standardCapacity, DiskMB: size * 2e6, Labels: &map[string]string{"tier": tier, "zone": zone}}
		m.Nodes, capacity = append(m.Nodes, n), capacity+n.Capacity
		if slices.Index(m.zones, zone) == i {
			n.Absent = true
			m.Nodes = append(m.Nodes, slices.Repeat([]Node{n}, sparesPerKind)...)
		}
	}
	return capacity
}

// addSeries samples value in chronological order over the history and the run, and returns the name
// of the series.
func (m *mixer) addSeries(value func(at float64) float64) string {
	name, series := fmt.Sprint(len(m.Series)), Series{Step: 300}
	for at := float64(-m.History); at <= float64(m.Duration); at += series.Step {
		series.Values = append(series.Values, value(at))
	}
	m.Series[name] = series
	return name
}

// addTable adds a table of unequal regions, and returns its number. The load of all its replicas
// together is total × demand, with noise.
func (m *mixer) addTable(regions int, total float64, demand func(at float64) float64) int {
	table, replicas, drift := len(m.replicas), 2+m.random.IntN(2), 0.0
	m.replicas = append(m.replicas, replicas)
	series := m.addSeries(func(at float64) float64 {
		drift = 0.99*drift + 0.015*m.random.NormFloat64()
		return demand(at) * math.Exp(drift+0.04*m.random.NormFloat64())
	})
	weights, skew := make([]float64, regions), m.between(0.1, 0.9)
	for i := range weights {
		weights[i] = math.Exp(skew * m.random.NormFloat64())
	}
	reads, followerReads := m.between(0.05, 0.7), m.random.IntN(4) == 0
	for _, weight := range weights {
		load := total / float64(regions) * weight / mean(weights)
		m.Regions = append(m.Regions, Region{
			Table: table, MB: m.between(1000, 10000), Grow: 1, FollowerReads: followerReads,
			Write: []Part{{Series: series, Shift: float64(m.History), Scale: load * (1 - reads) / float64(replicas)}},
			Read:  []Part{{Series: series, Shift: float64(m.History), Scale: load * reads}},
		})
	}
	return table
}

// phase returns the time since the last multiple of period.
func phase(at, period float64) float64 { return at - period*math.Floor(at/period) }

func flatDemand(float64) float64 { return 1 }

// addBaseLoad adds tables whose load follows the time of day.
func (m *mixer) addBaseLoad() {
	utilisation := m.between(0.2, 0.45)
	if m.draws("busy", 0.2) {
		utilisation = m.between(0.5, 0.6)
	}
	weekly, saturday := m.draws("weekly", 0.3), float64(m.random.IntN(4)-2)*oneDay
	tables, noon := 6+m.ssdNodes/2, m.between(0, oneDay)
	for range tables {
		swing, peak, weekend := m.between(0, 0.6), noon+m.between(-5*hour, 5*hour), m.between(0.2, 1.3)
		size := m.between(0.3, 1.7) / float64(tables)
		m.addTable(1+int(size*float64(40+5*m.ssdNodes)), size*m.between(0.5, 1.5)*utilisation*m.ssdCapacity, func(at float64) float64 {
			demand := 1 + swing*math.Cos(2*math.Pi*(at-peak)/oneDay)
			if weekly && phase(at-saturday, 7*oneDay) < 2*oneDay {
				demand *= weekend
			}
			return demand
		})
	}
}

func (m *mixer) addGrowth() {
	doubling := m.between(0.5, 2) * oneDay
	m.addTable(3+m.random.IntN(m.ssdNodes), m.between(0.1, 0.3)*m.ssdCapacity, func(at float64) float64 {
		return math.Exp2((at - float64(m.Duration)) / doubling)
	})
}

// addSteps adds tables whose load rises or falls once, and then stays.
func (m *mixer) addSteps() {
	for range 1 + m.random.IntN(3) {
		when, low, rises := m.between(2*hour, 36*hour), m.between(0.05, 0.4), m.random.IntN(4) > 0
		m.addTable(1+m.random.IntN(m.ssdNodes), m.between(0.05, 0.15)*m.ssdCapacity, func(at float64) float64 {
			return max(low, bit((at >= when) == rises))
		})
	}
}

// addBursts adds tables that are busy for 10 to 45 minutes, at random times.
func (m *mixer) addBursts() {
	for range 2 + m.random.IntN(3) {
		regions, pause := 1+m.random.IntN(3), m.between(2*hour, 10*hour)
		begin, end := 0.0, math.Inf(-1)
		m.addTable(regions, float64(regions)*m.between(0.25, 0.7)*standardCapacity, func(at float64) float64 {
			if at >= end {
				begin = at + pause*m.random.ExpFloat64()
				end = begin + m.between(600, 2700)
			}
			return max(0.01, bit(at >= begin))
		})
	}
}

func (m *mixer) addDailyJobs() {
	for range 3 + m.random.IntN(10) {
		regions, begin, length := 1+m.random.IntN(2), m.between(0, oneDay), m.between(hour, 3*hour)
		m.addTable(regions, float64(regions)*m.between(0.2, 0.6)*standardCapacity, func(at float64) float64 {
			return max(0.01, bit(phase(at-begin, oneDay) < length))
		})
	}
}

// addDailyTables adds a table each day. It is busy for that day, and is dropped a day later.
func (m *mixer) addDailyTables() {
	regions, total := m.ssdNodes/2+m.random.IntN(m.ssdNodes), m.between(0.1, 0.25)*m.ssdCapacity
	for created := m.random.Int64N(oneDay) - 2*oneDay; created < m.Duration; created += oneDay {
		table := m.addTable(regions, total, func(at float64) float64 { return max(0.05, bit(at < float64(created+oneDay))) })
		m.Lifetimes = append(m.Lifetimes, Lifetime{Table: table, At: created, For: 2 * oneDay})
	}
}

func (m *mixer) addTemporaryTables() {
	for range 2 + m.random.IntN(4) {
		table := m.addTable(2+m.random.IntN(m.ssdNodes), m.between(0.02, 0.1)*m.ssdCapacity, flatDemand)
		m.Lifetimes = append(m.Lifetimes, Lifetime{Table: table, At: int64(m.between(-6*hour, 42*hour)), For: int64(m.between(hour, oneDay))})
	}
}

// addRules keeps two tables on half of the nodes. With zones, it restricts three more tables.
func (m *mixer) addRules() {
	live := slices.DeleteFunc(slices.Clone(m.Nodes), func(n Node) bool { return n.Absent })
	for _, n := range live[:len(live)/2] {
		n.labels()["encrypted"] = "yes"
	}
	m.Rules = append(m.Rules, Rule{Name: "encrypted", Require: map[string]string{"encrypted": "yes"}, Tables: []int{0, 1}})
	if len(m.zones) > 1 {
		m.Rules = append(m.Rules,
			Rule{Name: "leaders", Leaders: true, Require: map[string]string{"zone": "a"}, Tables: []int{2}},
			Rule{Name: "residency", Forbid: map[string]string{"zone": "b"}, Tables: []int{3}},
			Rule{Name: "spread", Spread: "zone", Tables: []int{4}},
		)
	}
}

// addHDDTier adds mostly idle nodes with an archive, and keeps all earlier tables off them.
func (m *mixer) addHDDTier() {
	hot := Rule{Name: "hot", Require: map[string]string{"tier": "ssd"}}
	for table := range m.replicas {
		hot.Tables = append(hot.Tables, table)
	}
	nodes := 3 + m.random.IntN(18)
	archive := m.addTable(2*nodes, m.addNodes("hdd", nodes, []float64{0.5})*m.between(0.01, 0.2), flatDemand)
	m.Rules = append(m.Rules, hot, Rule{Name: "cold", Require: map[string]string{"tier": "hdd"}, Tables: []int{archive}})
}

// placeTables places one table after the other, with the loads at the beginning of the history.
func (m *mixer) placeTables(t testing.TB) {
	t.Helper()
	p := newSimulation(m.Scenario)
	p.curves.evaluate(-m.History, p.loads)
	for table, regions := range p.histories.tables {
		p.updateUtilisation()
		if err := p.placeTable(regions, m.replicas[table]); err != nil {
			t.Fatalf("%s: table %d: %v", m.Name, table, err)
		}
		for _, i := range regions {
			m.Regions[i].Replicas = p.visible.Regions[i].Replicas
		}
	}
}
