package health

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
)

// Damage is a replica whose datanode can't read or trust its data.
type Damage struct {
	Node   metasrv.NodeID
	Region metasrv.RegionID
	Cause  string
}

// maxOthers is how many further replicas or regions a problem names.
const maxOthers = 3

// alsoAffected names the first few of others, and counts the rest.
func alsoAffected[T any](others []T, name func(T) string) string {
	if len(others) == 0 {
		return ""
	}
	var names []string
	for _, other := range others[:min(len(others), maxOthers)] {
		names = append(names, name(other))
	}
	if len(others) > maxOthers {
		names = append(names, fmt.Sprintf("and %d more", len(others)-maxOthers))
	}
	return ". Also affected: " + strings.Join(names, ", ")
}

// countOthers returns a further sentence, such as ". Also affected: 2 more nodes", or "" for none.
func countOthers(lead string, count int, noun string) string {
	if count <= 0 {
		return ""
	}
	return ". " + lead + " " + plural.Count(uint64(count), noun)
}

// withList adds the step that lists the affected regions, if alsoAffected omits some.
func (p Problem) withList(affected int) Problem {
	if affected <= 1+maxOthers {
		return p
	}
	return p.inspect("To list them all", "metactl region list --problem")
}

func (d Damage) place() string { return fmt.Sprintf("region %s on node %d", d.Region, d.Node) }

func damageProblem(kind Kind, consequence string, all []Damage) Problem {
	first := all[0]
	return kind.problem("the replica of %s is damaged%s: %s%s", first.place(), consequence, first.Cause, alsoAffected(all[1:], Damage.place)).
		suchAs(nodeSubject(first.Node), regionSubject(first.Region))
}

// ReplicasDamaged describes damaged replicas that others can replace. repairs is false if
// automatic repairs are off.
func ReplicasDamaged(all []Damage, repairs bool) Problem {
	p := damageProblem(rowOf("damaged_replicas"), "", all).advise(fmt.Sprintf("Look at the disk and the log of node %d", all[0].Node))
	if !repairs {
		return p.run("Remove the replica", removeCommand(all[0].Region, all[0].Node)).addReplica(all[0].Region).withList(len(all))
	}
	return p.run("metasrv rebuilds the replica as soon as the region has a leader. To wait for that", cmdAwaitCatchUp).withList(len(all))
}

// LastCopiesDamaged describes damaged replicas of regions that have no intact in-sync replica.
func LastCopiesDamaged(all []Damage) Problem {
	return damageProblem(rowOf("damaged_last_copy"), ", and no intact replica is known to have all rows", all).
		run(fmt.Sprintf("metasrv keeps its files. Copy the data folder, fix the cause, and restart node %d. Then wait", all[0].Node), cmdAwaitCatchUp).
		inspect("If it stays damaged, see what going on without it would lose", "metactl region recover "+all[0].Region.String()).
		withList(len(all))
}

// ReplicasStranded describes last in-sync replicas that can't leave a damaged storage engine.
func ReplicasStranded(all []Damage) Problem {
	first := all[0]
	return rowOf("damaged_engine").problem(
		"the storage engine of node %d is damaged, and the last in-sync replica of region %s can't be copied out of it: %s%s",
		first.Node, first.Region, first.Cause, alsoAffected(all[1:], Damage.place)).
		suchAs(nodeSubject(first.Node), regionSubject(first.Region)).
		run(fmt.Sprintf("It serves the rows that it can read. Copy the data folder, fix the cause, and restart node %d. Then wait", first.Node),
			cmdAwaitCatchUp).
		inspect("If it stays damaged, start a node that has another replica, or save the readable rows and drop the table. To see the replicas",
			"metactl region get "+first.Region.String())
}

// Difference names the replicas of a region whose states differ.
type Difference struct {
	Region metasrv.RegionID
	// Nodes has the replicas outside the majority, or all compared replicas if there is none.
	Nodes       []metasrv.NodeID
	HasMajority bool
}

// ReplicasDiffer describes regions whose replicas have different hashes. repairs is as in
// ReplicasDamaged.
func ReplicasDiffer(all []Difference, repairs bool) Problem {
	first := all[0]
	var nodes []string
	for _, node := range first.Nodes {
		nodes = append(nodes, node.String())
	}
	text := fmt.Sprintf("the state of region %s on node %s differs from most of its replicas", first.Region, strings.Join(nodes, " and "))
	if !first.HasMajority {
		text = fmt.Sprintf("the states of region %s on nodes %s differ, and none has a majority", first.Region, strings.Join(nodes, ", "))
	}
	p := rowOf("replicas_differ").problem("%s%s", text, alsoAffected(all[1:], func(d Difference) string { return "region " + d.Region.String() })).
		suchAs(regionSubject(first.Region)).
		suchAs(subjects(subjectNode, nodes)...)
	for _, node := range first.Nodes { // a move would copy the state of a leader
		if first.HasMajority {
			p = p.run("Remove the replica, so that it is rebuilt", removeCommand(first.Region, node))
		} else {
			p = p.inspect(fmt.Sprintf("Only if you find that node %d is wrong", node), removeCommand(first.Region, node))
		}
	}
	if !repairs {
		p = p.addReplica(first.Region)
	}
	return p.run("After the rebuild, compare again", "metactl region verify "+first.Region.String()).withList(len(all))
}

func removeCommand(region metasrv.RegionID, node metasrv.NodeID) string {
	return fmt.Sprintf("metactl region remove-replica %s --node %d", region, node)
}

func (p Problem) addReplica(region metasrv.RegionID) Problem {
	return p.inspect("Repairs are off, so then add a replica", "metactl region add-replica "+region.String())
}
