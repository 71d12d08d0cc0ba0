package admission

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/printable"
)

const (
	maxRefusals = 1000
	// maxRefusalText limits an address or a reason, in bytes. Refused requests are not validated.
	maxRefusalText = 400
	// waitingTTL is how long a process that retries is remembered after its last attempt.
	waitingTTL = 15 * time.Second
	// exitedTTL applies to a process that exits. Kubernetes restarts it after at most 5 minutes.
	exitedTTL = 7 * time.Minute
)

// Refusal describes a process that the metasrv leader has not accepted as a node.
type Refusal struct {
	Node metasrv.NodeID
	// Addr is the address that the process advertises, or its host if it has only asked for an id.
	Addr   string
	Reason string
	// Waits is true if the process tries again by itself.
	Waits bool
	// IsDuplicate is true if the reason is another process with the same id.
	IsDuplicate bool
	// DisplacedStorage is the UUID of the process's data folder, if the node had that folder before
	// a takeover.
	DisplacedStorage string
}

// Refusals remembers the recently refused processes. The zero value is ready, and is safe for
// concurrent use.
type Refusals struct {
	mu        sync.Mutex
	byProcess map[process]expiringRefusal
}

type process struct {
	node metasrv.NodeID
	addr string
}

type expiringRefusal struct {
	Refusal
	expires time.Time
}

// Record remembers r, unless maxRefusals other processes are remembered.
func (all *Refusals) Record(r Refusal, now time.Time) {
	r.Addr = printablePrefix(r.Addr)
	r.Reason = printablePrefix(r.Reason)
	ttl := exitedTTL
	if r.Waits {
		ttl = waitingTTL
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byProcess == nil {
		all.byProcess = map[process]expiringRefusal{}
	}
	key := process{r.Node, r.Addr}
	if _, known := all.byProcess[key]; known || len(all.byProcess) < maxRefusals {
		all.byProcess[key] = expiringRefusal{r, now.Add(ttl)}
	}
}

// Resolve forgets the refusals for the id or the address of a new process that was accepted. A
// process that is still refused is recorded again at its next attempt.
func (all *Refusals) Resolve(node metasrv.NodeID, addr string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byProcess, func(p process, _ expiringRefusal) bool { return p.node == node || p.addr == addr })
}

// Recent returns the refusals sorted by node and address, and forgets those that have expired.
func (all *Refusals) Recent(now time.Time) (recent []Refusal) {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byProcess, func(_ process, r expiringRefusal) bool { return !now.Before(r.expires) })
	for _, r := range all.byProcess {
		recent = append(recent, r.Refusal)
	}
	slices.SortFunc(recent, func(a, b Refusal) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Addr, b.Addr)) })
	return recent
}

// printablePrefix returns a copy of the start of text, with "?" for each unprintable character.
func printablePrefix(text string) string {
	return strings.Clone(strings.Map(func(r rune) rune {
		if printable.Is(r) {
			return r
		}
		return '?'
	}, text[:min(len(text), maxRefusalText)]))
}
