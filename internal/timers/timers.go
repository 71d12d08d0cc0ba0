// Package timers lets a metasrv leader continue the timers of its predecessors, such as how long a
// datanode has been down. The state holds elapsed times, not start times. So neither a wrong clock
// nor an outage of metasrv makes a timer run out.
package timers

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// A timer is stored whenever it has grown by a twentieth, within these bounds. A leader change
	// loses at most that much.
	minStoreStep, maxStoreStep = 10 * time.Second, time.Minute
	// idleTimeout ends a timer that nobody updates. A new leader needs less to see each condition.
	idleTimeout = 2 * time.Minute
	// maxStored limits the size of the record.
	maxStored = 10_000
)

// Key names a condition of a node, replica or procedure.
type Key struct {
	Kind storagepb.TimerKind
	ID   uint64
}

// reading is the value of a timer for one occurrence of its condition.
type reading struct {
	fingerprint uint64
	elapsed     time.Duration
}

type timer struct {
	inherited, current reading
	updatedAt          time.Time
}

// Set has the timers of one term. The zero Set is empty. It is safe for concurrent use.
type Set struct {
	mu     sync.Mutex
	timers map[Key]timer
	// stored has the readings at the last successful Store.
	stored map[Key]reading
}

// Load replaces the timers by those in v.
func (s *Set) Load(v state.View) error {
	record := &storagepb.Timers{}
	value, _ := v.Get(recordKey)
	if err := state.Decode(value, record); err != nil {
		return fmt.Errorf("%s: %w", recordKey, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timers, s.stored = map[Key]timer{}, map[Key]reading{}
	for _, t := range record.Timers {
		key, r := Key{t.Kind, t.Id}, reading{t.Fingerprint, time.Duration(t.ElapsedMs) * time.Millisecond}
		s.timers[key], s.stored[key] = timer{inherited: r, current: r, updatedAt: time.Now()}, r
	}
	return nil
}

// Update records how long a condition has lasted in this term, and returns how long it has lasted
// in all terms. Earlier terms count only if they had the same fingerprint. Call Update at least
// once a minute while the condition lasts.
func (s *Set) Update(key Key, fingerprint uint64, inTerm time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.timers[key]
	t.current, t.updatedAt = reading{fingerprint, inTerm}, time.Now()
	if t.inherited.fingerprint == fingerprint {
		t.current.elapsed += t.inherited.elapsed
	}
	if s.timers == nil {
		s.timers = map[Key]timer{}
	}
	s.timers[key] = t
	return t.current.elapsed
}

// Take ends a timer of an earlier term, and returns its fingerprint and its value. It returns zeros
// if there is no such timer.
func (s *Set) Take(key Key) (fingerprint uint64, elapsed time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inherited := s.timers[key].inherited
	delete(s.timers, key)
	return inherited.fingerprint, inherited.elapsed
}

// Stop records that a condition has ended.
func (s *Set) Stop(key Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.timers, key)
}

// Store passes a STORE_TIMERS command to propose, if the timers have changed enough since the last
// one, or if force is set. Calls must not overlap.
func (s *Set) Store(force bool, propose func(*storagepb.Timers) error) error {
	current := s.readings()
	isRecent := func(now, stored reading) bool {
		return now.fingerprint == stored.fingerprint && (now.elapsed-stored.elapsed).Abs() < min(max(stored.elapsed/20, minStoreStep), maxStoreStep)
	}
	if !force && maps.EqualFunc(current, s.stored, isRecent) {
		return nil
	}
	var records []*storagepb.TimerRecord
	for key, r := range current {
		records = append(records, &storagepb.TimerRecord{Kind: key.Kind, Id: key.ID, Fingerprint: r.fingerprint, ElapsedMs: uint64(r.elapsed.Milliseconds())})
	}
	slices.SortFunc(records, func(a, b *storagepb.TimerRecord) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(b.ElapsedMs, a.ElapsedMs), cmp.Compare(a.Id, b.Id))
	})
	if err := propose(&storagepb.Timers{Timers: records[:min(len(records), maxStored)]}); err != nil {
		return err
	}
	s.stored = current
	return nil
}

// readings ends the idle timers, and returns those that are worth storing.
func (s *Set) readings() map[Key]reading {
	s.mu.Lock()
	defer s.mu.Unlock()
	current := map[Key]reading{}
	for key, t := range s.timers {
		if time.Since(t.updatedAt) > idleTimeout {
			delete(s.timers, key)
		} else if t.current.elapsed >= minStoreStep {
			current[key] = t.current
		}
	}
	return current
}
