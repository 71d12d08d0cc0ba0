// Package production compares a cluster with the advice for production. It is pure: facts go in,
// and a report comes out. Package inspect reads the facts, and metactl and the console show the
// report.
//
// To add an item, write its function, and give it a row in checklist and in docs/production.md.
package production

import (
	"fmt"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// row is an item of the checklist.
type row struct {
	// name never changes, because scripts waive items by it.
	name   string
	advice string
	// check returns nothing if the cluster follows the advice.
	check func(*Facts) []Finding
	// after names an earlier item that must pass before the changes of this item are safe.
	after string
}

// checklist has all items, in the order in which their changes are made.
var checklist = []row{
	{name: "drop-retention", advice: "a dropped table can be brought back", check: checkDropRetention},
	{name: "quota", advice: "a quota keeps the state within the members' memory", check: checkQuota},
	{name: "replicas", advice: "each region has three replicas in sync", check: checkReplicas},
	{name: "min-in-sync-replicas", advice: "each write is on two disks", check: checkMinimum, after: "replicas"},
	{name: "eligible-leader-replicas", advice: "a complete replica is elected without an operator", check: checkEligibleReplicas},
	{name: "zones", advice: "the cluster survives the loss of a zone", check: checkZones},
	{name: "metadata-backups", advice: "the members save backups on a schedule", check: checkMetadataBackups},
	{name: "row-backups", advice: "each table has a recent backup", check: checkRowBackups},
	{name: "cluster-id", advice: "members that lose their data form no empty cluster", check: checkClusterID},
	{name: "tls", advice: "the members encrypt all connections", check: checkTLS},
	{name: "roles", advice: "each caller needs a role", check: checkRoles},
}

// State is the outcome of an item.
type State string

// The states of items. Findings are Open, Unknown or NotApplicable.
const (
	Passed        State = "passed"
	Open          State = "open"
	Unknown       State = "unknown"
	NotApplicable State = "not-applicable"
	Waived        State = "waived"
)

// IsLeft reports whether s keeps a cluster from being ready.
func (s State) IsLeft() bool { return s == Open || s == Unknown }

// Report is the outcome of all items.
type Report struct {
	// Ready is true if no item is left.
	Ready bool   `json:"ready"`
	Items []Item `json:"items"`
}

// Item is the outcome of one piece of advice. A waived item keeps its findings.
type Item struct {
	Name     string    `json:"name"`
	Advice   string    `json:"advice"`
	State    State     `json:"state"`
	Findings []Finding `json:"findings,omitempty"`

	after string
}

// Finding is one difference between the cluster and the advice.
type Finding struct {
	State State  `json:"state"`
	Text  string `json:"text"`
	// Subjects is nil if the finding concerns the whole cluster.
	Subjects *Subjects `json:"subjects,omitempty"`
	Steps    []Step    `json:"steps,omitempty"`
	// Change is nil unless metasrv can remove the finding by itself.
	Change *Change `json:"change,omitempty"`
}

// Step is something for the operator to do.
type Step struct {
	Advice string `json:"advice"`
	// Settings are lines for the configuration file of a member.
	Settings []string `json:"settings,omitempty"`
	// Command is a line for a shell. Words in capitals are placeholders.
	Command string `json:"command,omitempty"`
}

// Check compares f with the advice. waivers has names of items.
func Check(f *Facts, waivers []string) Report {
	var r Report
	for _, row := range checklist {
		item := Item{Name: row.name, Advice: row.advice, Findings: row.check(f), after: row.after}
		item.State = stateOf(item.Findings)
		if slices.Contains(waivers, row.name) {
			item.State = Waived
		}
		item.holdSteps(r)
		r.Items = append(r.Items, item)
	}
	r.Ready = len(r.Left()) == 0
	return r
}

func stateOf(findings []Finding) State {
	for _, state := range []State{Open, Unknown, NotApplicable} {
		if slices.ContainsFunc(findings, func(f Finding) bool { return f.State == state }) {
			return state
		}
	}
	return Passed
}

// holdSteps warns against the steps of i that are not safe yet. earlier has the preceding items.
func (i *Item) holdSteps(earlier Report) {
	if earlier.meets(i.after) {
		return
	}
	for k := range i.Findings {
		if f := &i.Findings[k]; f.Change != nil {
			f.Steps = slices.Insert(f.Steps, 0, Step{Advice: fmt.Sprintf("First finish the item %s, or this change may stop writes", i.after)})
		}
	}
}

// meets reports whether the cluster follows the advice of the named item, waived or not. It is true
// for the empty name.
func (r Report) meets(name string) bool {
	return !slices.ContainsFunc(r.Items, func(i Item) bool { return i.Name == name && stateOf(i.Findings).IsLeft() })
}

// Left returns the names of the items that are open or unknown.
func (r Report) Left() (names []string) {
	for _, item := range r.Items {
		if item.State.IsLeft() {
			names = append(names, item.Name)
		}
	}
	return names
}

// Names returns the names of all items.
func Names() (names []string) {
	for _, row := range checklist {
		names = append(names, row.name)
	}
	return names
}

// ValidateWaivers returns an error if a waiver names no item.
func ValidateWaivers(waivers []string) error {
	for _, name := range waivers {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("there is no item %q; the items are %s", name, strings.Join(Names(), ", "))
		}
	}
	return nil
}

// Facts is what is known about a cluster.
type Facts struct {
	ClusterID      uint64
	ClusterVersion uint32
	// Role is the role of the caller.
	Role    metasrvpb.Role
	Config  *metasrvpb.ClusterConfig
	Members []Member
	// StateBytes is the size of the state, or 0 if it is unknown.
	StateBytes uint64

	// Protection is nil if it could not be read, and ProtectionError then says why.
	Protection      *metasrvpb.ProtectionSummary
	ProtectionError error
	// KnowsTableBackups is false if Protection lacks the recorded backups of tables.
	KnowsTableBackups bool
	// BackupOffers says for each program in Protection whether it offers backups.
	BackupOffers map[string]BackupOffer

	// Backups is nil if it could not be read, and BackupsError then says why.
	Backups      *metasrvpb.GetBackupStatusResponse
	BackupsError error
}

// ExpectsHigherVersion reports whether the cluster version is about to rise, as it does just after
// a bootstrap or an upgrade. Each member that tells its setup knows setupVersion.
func (f *Facts) ExpectsHigherVersion() bool {
	const setupVersion = 6
	return f.ClusterVersion < setupVersion && !slices.ContainsFunc(f.Members, lacksSetup)
}

// Member is what is known about a member.
type Member struct {
	*metasrvpb.Member
	// Setup is nil if it could not be read. Error then says why, or is nil for an earlier release.
	Setup *metasrvpb.GetMemberSetupResponse
	Error error
	// Security may be known without Setup. It is nil otherwise.
	Security *metasrvpb.SecuritySettings
}

// BackupOffer says whether a datanode program offers backups. Error is set if that is unknown.
type BackupOffer struct {
	Offered bool
	Error   error
}
