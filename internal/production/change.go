package production

import (
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Action is a kind of change.
type Action string

// The actions.
const (
	// Configure sends Change.Request.
	Configure Action = "configure"
	// AddReplicas gives each table the replicas of ReplicasToSet.
	AddReplicas Action = "add-replicas"
	// ResetMinimums gives the cluster's minimum to each table for which NeedsDefaultMinimum holds.
	ResetMinimums Action = "reset-minimums"
	// RequireAuth stores that members need --auth.
	RequireAuth Action = "require-auth"
)

// Change is something that metasrv can do by itself. An item has at most one change of each action.
type Change struct {
	// Item is set by Plan and Next.
	Item        string                      `json:"item,omitempty"`
	Action      Action                      `json:"action"`
	Description string                      `json:"description"`
	Request     *metasrvpb.ConfigureRequest `json:"-"`
}

func (f Finding) change(action Action, description string) Finding {
	f.Change = &Change{Action: action, Description: description}
	return f
}

// configure adds the step and the change that set a setting of the cluster.
func (f Finding) configure(advice, name, value string, request *metasrvpb.ConfigureRequest) Finding {
	f.Change = &Change{Action: Configure, Description: "set " + name + " to " + value, Request: request}
	return f.run(advice, "metactl config set "+name+" "+value)
}

// changes returns the changes of i, and whether they remove all its findings.
func (i Item) changes() (changes []Change, complete bool) {
	complete = true
	for _, f := range i.Findings {
		if f.Change == nil || i.State == Waived {
			complete = complete && !f.State.IsLeft()
			continue
		}
		c := *f.Change
		c.Item = i.Name
		changes = append(changes, c)
	}
	return changes, complete
}

// Plan returns the changes that are safe now, or that the earlier changes make safe.
func (r Report) Plan() (plan []Change) {
	willPass := map[string]bool{"": true}
	for _, item := range r.Items {
		changes, complete := item.changes()
		if willPass[item.after] {
			plan = append(plan, changes...)
		}
		willPass[item.Name] = r.meets(item.Name) || complete && willPass[item.after]
	}
	return plan
}

// Next returns the current form of a change from an earlier plan. It returns nil if the change is
// not needed, or not safe now.
func (r Report) Next(planned Change) *Change {
	for _, item := range r.Items {
		changes, _ := item.changes()
		i := slices.IndexFunc(changes, func(c Change) bool { return c.Item == planned.Item && c.Action == planned.Action })
		if i >= 0 && r.meets(item.after) {
			return &changes[i]
		}
	}
	return nil
}

// Needs reports whether the item of a planned change still has a finding that the change concerns.
func (r Report) Needs(planned Change) bool {
	return slices.ContainsFunc(r.Items, func(item Item) bool {
		return item.Name == planned.Item && slices.ContainsFunc(item.Findings, func(f Finding) bool {
			return f.Change != nil && f.Change.Action == planned.Action
		})
	})
}
