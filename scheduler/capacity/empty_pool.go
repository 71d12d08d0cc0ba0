package capacity

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// emptyPool is a pool that tables need, but that has no datanode.
type emptyPool struct {
	selector
	// replicas is the number of datanodes that a region needs in the pool.
	replicas int
	// table is one of the tables, subject names it in a reason, and requirement is what it needs.
	table                metasrv.TableID
	subject, requirement string
}

// emptyPoolOf returns a pool for some replicas of each region, if only new datanodes can match the
// selector. Otherwise it returns nil. rules has the indexes of the selector's rules.
func (s *surveyor) emptyPoolOf(of selector, rules []int, replicas int) *emptyPool {
	if slices.ContainsFunc(s.nodes, func(n Node) bool { return !n.Leaving && of.matches(n) }) || !of.isSatisfiable() {
		return nil
	}
	p := &emptyPool{selector: of, replicas: replicas, subject: "a table", requirement: of.need.Phrase()}
	var names []string
	for _, i := range rules {
		if rule := &s.rules[i]; rule.FormatConditions() != "" {
			names = append(names, fmt.Sprintf("rule %q", rule.Name))
		}
	}
	if len(names) > 0 {
		p.requirement += " (" + strings.Join(names, ", ") + ")"
	}
	return p
}

// addEmptyPool records that a table needs p. Tables that need the same labels share one pool, which
// has the abilities of all of them.
func (s *surveyor) addEmptyPool(p emptyPool, table metasrv.TableID) {
	need := p.newNeed()
	for i := range s.emptyPools {
		known := &s.emptyPools[i]
		need.Abilities = known.need.Abilities
		if proto.Equal(known.need, need) {
			need.Abilities = metasrvpb.AbilitiesOf(slices.Concat(known.need.Abilities, p.need.Abilities)...).List()
			known.need, known.replicas = need, max(known.replicas, p.replicas)
			return
		}
	}
	p.table = table
	s.emptyPools = append(s.emptyPools, p)
}

// nameTables looks up the names of the tables that need the empty pools.
func (s *surveyor) nameTables(view state.View) error {
	for i, p := range s.emptyPools {
		table, err := catalog.GetStoredTable(view, p.table)
		if err != nil {
			return err
		}
		s.emptyPools[i].subject = "table " + table.Name.String()
	}
	return nil
}

// shortageOfEmpty returns what a pool needs that had no datanode in the survey. It waits for silent
// and dead datanodes, which may belong to the pool.
func (c Cluster) shortageOfEmpty(now time.Time, p emptyPool) shortage {
	if c.Silent+len(c.Dead) > 0 {
		return shortage{}
	}
	joined := len(c.nodesOf(p.need))
	why := fmt.Sprintf("%s needs datanodes %s, and the cluster has %d", p.subject, p.requirement, joined)
	return shortage{
		Advice: Advice{Kind: kindAdd, Cause: causeNodeCount, Needed: now, Why: why},
		pool:   &pool{selectors: []selector{p.selector}},
		count:  p.replicas - joined,
	}
}
