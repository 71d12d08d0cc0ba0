// Package disputed is a key-value store in two releases, for tests of the kit. It has the commands
// of examples/pebble. Each release refuses some values that the other applies.
package disputed

import (
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

const (
	// onlyUnder precedes the number of the only rules that accept a value.
	onlyUnder = "@"
	// separator marks a compare-and-set: separator OLD separator NEW.
	separator = "\xff"
)

// Value returns a value that only the rules with the given number accept.
func Value(text string, rules uint32) string { return fmt.Sprint(text, onlyUnder, rules) }

// IsDisputed reports whether value is a result of Value.
func IsDisputed(value string) bool { return strings.Contains(value, onlyUnder) }

// Release is one release of the program.
type Release struct {
	// Number is 1 or 2.
	Number uint32
	// With Gated, the data version chooses the rules. Otherwise Number does.
	Gated bool
}

// Configure sets the version of the program, and its data versions.
func (r Release) Configure(cfg *replicated.Config) {
	cfg.Version = fmt.Sprint("release-", r.Number)
	if r.Gated {
		cfg.DataVersions = datanode.DataVersions{Lowest: 1, Highest: r.Number}
	}
}

func (r Release) rules(dataVersion uint32) uint32 {
	if r.Gated {
		return dataVersion
	}
	return r.Number
}

// rows has the values of one region.
type rows map[string]string

func (r rows) apply(rules uint32, key, value string) error {
	if command, ok := strings.CutPrefix(value, separator); ok {
		expected, next, _ := strings.Cut(command, separator)
		if r[key] != expected {
			return fmt.Errorf("the value is %q", r[key])
		}
		value = next
	}
	switch {
	case IsDisputed(value) && !strings.HasSuffix(value, Value("", rules)):
		return fmt.Errorf("rules %d refuse %q", rules, value)
	case value == "":
		delete(r, key)
	default:
		r[key] = value
	}
	return nil
}

// Scan implements replicated.Scanner.
func (r rows) Scan(start, end string, yield func(key string, value []byte) bool) error {
	for _, key := range slices.Sorted(maps.Keys(r)) {
		if key >= start && (end == "" || key < end) && !yield(key, []byte(r[key])) {
			break
		}
	}
	return nil
}

// Machine is a replicated.VersionedMachine.
type Machine struct {
	rows
	release     Release
	dataVersion uint32
}

// NewMachine is the constructor for replicated.Run and replicated.RunShared.
func (r Release) NewMachine(datanode.ReplicaInfo) *Machine { return &Machine{rows: rows{}, release: r} }

// SetDataVersion implements replicated.VersionedMachine.
func (m *Machine) SetDataVersion(version uint32) { m.dataVersion = version }

// Apply implements replicated.StateMachine.
func (m *Machine) Apply(key string, value []byte) ([]byte, error) {
	return nil, m.apply(m.release.rules(m.dataVersion), key, string(value))
}

// Query implements replicated.StateMachine.
func (m *Machine) Query(key string, query []byte) ([]byte, error) {
	sleepIfAsked(query)
	return []byte(m.rows[key]), nil
}

// sleepIfAsked executes the query "sleep DURATION". It ignores the caller, and delays writes.
func sleepIfAsked(query []byte) {
	if text, ok := strings.CutPrefix(string(query), "sleep "); ok {
		delay, _ := time.ParseDuration(text)
		time.Sleep(delay)
	}
}

// snapshot is the saved state of a Machine.
type snapshot struct {
	DataVersion uint32
	Rows        rows
}

// Snapshot implements replicated.StateMachine.
func (m *Machine) Snapshot(w io.Writer) error {
	return gob.NewEncoder(w).Encode(snapshot{m.dataVersion, m.rows})
}

// Restore implements replicated.StateMachine. It fails unless the kit has named the snapshot's
// data version.
func (m *Machine) Restore(r io.Reader) error {
	saved := snapshot{Rows: m.rows}
	err := gob.NewDecoder(r).Decode(&saved)
	if err == nil && saved.DataVersion != m.dataVersion {
		return fmt.Errorf("a snapshot of data version %d is restored under version %d", saved.DataVersion, m.dataVersion)
	}
	return err
}

// CopyKeys implements replicated.Splitter.
func (m *Machine) CopyKeys(from replicated.StateMachine, keep func(key string) bool) error {
	for key, value := range from.(*Machine).rows {
		if keep(key) {
			m.rows[key] = value
		}
	}
	return nil
}
