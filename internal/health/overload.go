package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/shell"
)

// OverloadCause is why a datanode stays overloaded.
type OverloadCause int

// The causes of an overload. The comments name the fields of Overload that each cause uses.
const (
	OverloadUnexamined OverloadCause = iota
	OverloadRelieving                // Region
	OverloadNotChosen                // the change
	OverloadNodesFull                // Labels, Detail
	OverloadUnexplained
	OverloadPaused
	OverloadHalted        // Detail
	OverloadPolicyNotAuto // Policy, Detail, Decision, the change
	OverloadChangeWaits   // Detail, the change
	OverloadRegionFixed   // Detail, the change
	OverloadTableExcluded // Table, the change
	OverloadSplitRefused  // Detail, the change
)

// Overload is the diagnosis of a datanode that stays overloaded.
type Overload struct {
	Node        metasrv.NodeID
	Utilisation float64
	Cause       OverloadCause
	// Detail is a clause that completes the cause.
	Detail string
	// The change that would help moves a replica of Region to the node To, unless Split or Transfer
	// is set.
	Region          metasrv.RegionID
	To              metasrv.NodeID
	Split, Transfer bool
	// Labels are the labels that a further datanode needs.
	Labels        map[string]string
	Policy, Table string
	// Decision is the id of advice that waits for a review, or 0.
	Decision uint64
}

// IsBlocked reports whether something is known to keep metasrv from relieving the datanode.
func (o Overload) IsBlocked() bool {
	return o.Cause != OverloadUnexamined && o.Cause != OverloadRelieving && o.Cause != OverloadNotChosen
}

// change describes the change that would help, and returns the command that makes it.
func (o Overload) change() (text, command string) {
	switch {
	case o.Split:
		return fmt.Sprintf("region %s is too busy for the other datanodes and needs a split", o.Region), "metactl region split " + o.Region.String()
	case o.Transfer:
		return fmt.Sprintf("node %d could lead region %s", o.To, o.Region), fmt.Sprintf("metactl region transfer-leader %s --to %d", o.Region, o.To)
	}
	return fmt.Sprintf("node %d has room for region %s", o.To, o.Region), fmt.Sprintf("%s --to %d", Move{o.Region, o.Node}.command(), o.To)
}

func (o Overload) neededNode() string {
	if len(o.Labels) == 0 {
		return "a datanode"
	}
	var labels []string
	for _, name := range slices.Sorted(maps.Keys(o.Labels)) {
		labels = append(labels, name+"="+o.Labels[name])
	}
	return "a datanode with " + strings.Join(labels, ", ")
}

// NodeOverloaded describes a datanode that stays overloaded. unlisted is the number of further
// overloaded datanodes that have no problem of their own.
func NodeOverloaded(o Overload, unlisted int) Problem {
	because := func(cause string) Problem {
		cause += countOthers("Also overloaded:", unlisted, "more node")
		return rowOf("overloaded_node").problem("node %d stays overloaded, at %.0f %%: %s", o.Node, 100*o.Utilisation, cause).about(nodeSubject(o.Node))
	}
	watch := fmt.Sprintf("metactl top --node %d", o.Node)
	change, command := o.change()
	held := because(change + ", but " + o.Detail)
	switch o.Cause {
	case OverloadRelieving:
		return because(fmt.Sprintf("a change of region %s is relieving it", o.Region)).run("No action is needed. To watch it", watch)
	case OverloadNotChosen:
		return because(change+", but by the forecast that gains less than it costs").run("If the load will last", command)
	case OverloadNodesFull:
		cause := "no datanode that its replicas may use has room, now or in the next 2 hours"
		if o.Detail != "" {
			cause += ". Another datanode has room, but " + o.Detail
		}
		return because(cause).inspect("Add "+o.neededNode()+". The advice on datanodes", "metactl decision list --policy capacity").
			run("Or lower the load of its busiest regions", watch)
	case OverloadUnexplained:
		return because("its regions explain less than half of that").
			drain("Look for other work or a fault on its machine. If it goes on, move its replicas away", o.Node)
	case OverloadPaused:
		return because("the scheduler is paused").run("To end the pause", "metactl scheduler resume")
	case OverloadHalted:
		return because("nothing moves, because "+o.Detail).run("Moves go on when that ends. Until then, lower the load of its busiest regions", watch)
	case OverloadPolicyNotAuto:
		if o.Decision != 0 {
			held = held.run("To follow its advice", fmt.Sprintf("metactl decision approve %d", o.Decision))
		}
		return held.run("To let the policy act", "metactl scheduler set "+o.Policy+" auto")
	case OverloadChangeWaits:
		return held.run("To make the change yourself", command)
	case OverloadRegionFixed:
		return held.run("See what the region waits for", "metactl region explain "+o.Region.String())
	case OverloadTableExcluded:
		return because(change+", but its table is excluded from moves").run("To include it", "metactl scheduler include "+shell.Arg(o.Table))
	case OverloadSplitRefused:
		return because(change+", which was refused: "+o.Detail).run("If the region can't be split, add a larger datanode or lower its load", watch)
	default:
		return because("the cause has not been examined yet").run("Look at its busiest regions", watch)
	}
}
