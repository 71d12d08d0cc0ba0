package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// schedule lists the faults of a run. Unlike the run's seed, it keeps its meaning when kinds of
// faults are added. DESIGN.md of the example describes its text.
type schedule struct {
	balance bool
	rounds  []scheduledRound
}

// scheduledRound has the faults of a round, and of the recovery phase and the restore after it.
type scheduledRound struct {
	length time.Duration
	events []*faultEvent
}

// faultEvent is an attempt to inject a fault. A failed attempt may have disturbed the cluster too.
type faultEvent struct {
	// at is the time since the start of the round.
	at          time.Duration
	lane, fault string
	// seed decides the fault's targets and durations.
	seed uint64
	// outcome is a comment for readers.
	outcome string
}

// String returns the text that parseSchedule reads.
func (s schedule) String() string {
	var text strings.Builder
	if s.balance {
		text.WriteString("balance\n")
	}
	for _, round := range s.rounds {
		fmt.Fprintf(&text, "\nround %s\n", round.length)
		for _, e := range round.events {
			fmt.Fprintf(&text, "%7.3fs | %-15s | %s | %d", e.at.Seconds(), e.lane, e.fault, e.seed)
			if e.outcome != "" {
				text.WriteString(" # " + strings.ReplaceAll(e.outcome, "\n", " "))
			}
			text.WriteString("\n")
		}
	}
	return text.String()
}

// parseSchedule reads a schedule. It refuses faults that this program can't inject.
func parseSchedule(text string) (*schedule, error) {
	s, known := &schedule{}, newFaultInjector(&chaosRun{})
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if err := s.addLine(strings.TrimSpace(line), known); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if !slices.ContainsFunc(s.rounds, func(r scheduledRound) bool { return len(r.events) > 0 }) {
		return nil, errors.New("the list has no fault")
	}
	return s, nil
}

func (s *schedule) addLine(line string, known *faultInjector) error {
	switch text, isRound := strings.CutPrefix(line, "round "); {
	case line == "":
	case line == "balance":
		s.balance = true
	case isRound:
		length, err := time.ParseDuration(text)
		if err != nil {
			return err
		}
		s.rounds = append(s.rounds, scheduledRound{length: length})
	case len(s.rounds) == 0:
		return errors.New(`want "balance" or "round LENGTH"`)
	default:
		return s.rounds[len(s.rounds)-1].addEvent(line, known)
	}
	return nil
}

func (r *scheduledRound) addEvent(line string, known *faultInjector) (err error) {
	fields := strings.Split(line, "|")
	if len(fields) != 4 {
		return errors.New(`want "TIME | LANE | FAULT | SEED"`)
	}
	e := &faultEvent{lane: strings.TrimSpace(fields[1]), fault: strings.TrimSpace(fields[2])}
	if e.at, err = time.ParseDuration(strings.TrimSpace(fields[0])); err != nil {
		return err
	}
	if e.seed, err = strconv.ParseUint(strings.TrimSpace(fields[3]), 10, 64); err != nil {
		return err
	}
	if !slices.ContainsFunc(known.allLanes(), func(l *faultLane) bool { return l.faultOf(e) != nil }) {
		return fmt.Errorf("no lane %q has a fault %q on this system", e.lane, e.fault)
	}
	r.events = append(r.events, e)
	return nil
}

// scheduleRecorder collects the rounds of a run. It is safe for concurrent use.
type scheduleRecorder struct {
	mu         sync.Mutex
	rounds     []scheduledRound
	roundStart time.Time
}

func (r *scheduleRecorder) beginRound(length time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rounds, r.roundStart = append(r.rounds, scheduledRound{length: roundToMillis(length)}), time.Now()
}

// add sets the time of e, and adds e to the current round. An upgrade has no rounds.
func (r *scheduleRecorder) add(e *faultEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.rounds) > 0 {
		round := &r.rounds[len(r.rounds)-1]
		e.at, round.events = time.Since(r.roundStart), append(round.events, e)
	}
}
