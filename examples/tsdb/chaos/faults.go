package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/proc"
)

// fault is one way to disturb the cluster. make returns when the fault is undone, or when it has
// become a lasting fault. It returns a description, or "" if the fault was not possible.
type fault struct {
	name   string
	weight int
	make   func(ctx context.Context, f *faults, r *rand.Rand) string
}

// faults disturbs the cluster.
type faults struct {
	*chaos
	lanes []*lane
	// calms has the faults for the calms between the storms.
	calms *lane
	// restores has the faults that come after a calm.
	restores *lane
	// members is held while members of metasrv are disturbed.
	members sync.Mutex
	// replaced counts the replaced members.
	replaced int
	// losing is held from the check for complete copies until one copy has been taken away. It also
	// guards lasting.
	losing sync.Mutex
	// lasting has the datanodes that stay disturbed until the storm and the calm after it are over.
	lasting []lasting
	// emptied is set if a disk was emptied since the last restore.
	emptied atomic.Bool

	mu   sync.Mutex
	made map[string]int
	// busy has the datanodes that are disturbed.
	busy map[*local.Datanode]bool
	// freed is when a full disk last got space again.
	freed time.Time
}

func newFaults(c *chaos) *faults {
	f := &faults{chaos: c, made: map[string]int{}, busy: map[*local.Datanode]bool{}}
	f.calms = &lane{name: "calm", faults: calmFaults}
	f.restores = &lane{name: "restore", faults: restoreFaults}
	for i, l := range []*lane{
		{name: "datanode", pause: time.Second, faults: slices.Concat(datanodeFaults, datanodeAddressFaults)},
		{name: "second datanode", pause: 4 * time.Second, faults: datanodeFaults},
		{name: "member", pause: 3 * time.Second, faults: slices.Concat(memberFaults, memberAddressFaults), alone: &f.members},
		{name: "frontend", pause: 20 * time.Second, faults: frontendFaults},
		{name: "operator", pause: 3 * time.Second, faults: operatorFaults},
		{name: "several at once", pause: time.Second, faults: severalFaults},
		{name: "disk", pause: 2 * time.Second, faults: diskFaults},
		f.calms,
		{name: "backup", pause: 15 * time.Second, faults: backupFaults},
		f.restores,
	} {
		l.faults = keep(l.faults, c.only)
		l.random = rand.New(rand.NewPCG(c.seed, uint64(i)))
		if len(l.faults) > 0 && l != f.calms && l != f.restores {
			f.lanes = append(f.lanes, l)
		}
	}
	return f
}

// keep returns the faults whose names begin with one of the given prefixes. The prefixes are
// separated by commas, and an empty list selects all faults. Faults that this system can't make are
// left out.
func keep(all []fault, only string) []fault {
	return slices.DeleteFunc(slices.Clone(all), func(f fault) bool {
		return !proc.CanFillDisk && named(f, fullDisks) || only != "" && !named(f, only)
	})
}

func named(f fault, list string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(name string) bool {
		return name != "" && strings.HasPrefix(f.name, name)
	})
}

// take reserves a random datanode that is not disturbed. It returns nil if all datanodes are
// disturbed.
func (f *faults) take(r *rand.Rand) *local.Datanode {
	first := r.IntN(len(f.cluster.Datanodes))
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.cluster.Datanodes {
		if d := f.cluster.Datanodes[(first+i)%len(f.cluster.Datanodes)]; !f.busy[d] {
			f.busy[d] = true
			return d
		}
	}
	return nil
}

// takeThis reserves a given datanode. It returns false if the datanode is already disturbed.
func (f *faults) takeThis(d *local.Datanode) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	free := !f.busy[d]
	f.busy[d] = true
	return free
}

func (f *faults) give(d *local.Datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.busy, d)
}

// tally returns how often each fault was made.
func (f *faults) tally() string {
	var parts []string
	f.each(func(name string, made int) { parts = append(parts, fmt.Sprintf("%s %d", name, made)) })
	return strings.Join(parts, ", ")
}

// missing returns the names of the faults that were never made.
func (f *faults) missing() (names []string) {
	f.each(func(name string, made int) {
		if made == 0 {
			names = append(names, name)
		}
	})
	return names
}

func (f *faults) allLanes() []*lane { return append(slices.Clone(f.lanes), f.calms, f.restores) }

// each calls fn once for each kind of fault.
func (f *faults) each(fn func(name string, made int)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	seen := map[string]bool{}
	for _, l := range f.allLanes() {
		for _, fault := range l.faults {
			if !seen[fault.name] {
				fn(fault.name, f.made[fault.name])
			}
			seen[fault.name] = true
		}
	}
}

// between returns a random duration from least to most.
func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(r.Int64N(int64(most-least)))).Round(time.Millisecond)
}
