package main

import (
	"fmt"
	"sync"
)

// appendHistory tracks one writer's inserts into a table without a primary key. Rows are numbered
// from 1 and never resent, so any duplicate in a read is a bug.
type appendHistory struct {
	writer int

	mu sync.Mutex
	// rows has the state of each sent row. rows[0] is row 1.
	rows []rowState
}

type rowState byte

// A row in state rowSent may or may not be stored. A row in state rowAcknowledged must be stored.
const (
	rowSent rowState = iota
	rowAcknowledged
)

// recordSent allocates n row numbers for a write, and returns the first.
func (s *appendHistory) recordSent(n int) (first int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first = len(s.rows) + 1
	s.rows = append(s.rows, make([]rowState, n)...)
	return first
}

// acknowledge marks n rows, starting at row number first, as acknowledged.
func (s *appendHistory) acknowledge(first, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range n {
		s.rows[first-1+i] = rowAcknowledged
	}
}

// counts returns how many rows were sent, and how many of them were acknowledged.
func (s *appendHistory) counts() (all, known int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.rows {
		if o == rowAcknowledged {
			known++
		}
	}
	return len(s.rows), known
}

// expectedRows describes what a read must return. The field from is the first row number read, and
// required lists the rows acknowledged before the read began.
type expectedRows struct {
	history  *appendHistory
	from     int
	required []int
}

// expectRecentRows returns the expected result of reading the given number of most recent rows. 0
// means all rows.
func (s *appendHistory) expectRecentRows(last int) expectedRows {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := expectedRows{history: s, from: 1}
	if last > 0 {
		e.from = max(1, len(s.rows)-last+1)
	}
	for n := e.from; n <= len(s.rows); n++ {
		if s.rows[n-1] == rowAcknowledged {
			e.required = append(e.required, n)
		}
	}
	return e
}

// check returns an error if the rows read include a duplicate or a row that was never sent, or lack
// an acknowledged row.
func (e expectedRows) check(found []int) error {
	all, _ := e.history.counts()
	seen := make(map[int]bool, len(found))
	for _, n := range found {
		switch {
		case seen[n]:
			return fmt.Errorf("row %d of writer %d is there twice", n, e.history.writer)
		case n < e.from || n > all:
			return fmt.Errorf("row %d of writer %d was never sent", n, e.history.writer)
		}
		seen[n] = true
	}
	var missed []int
	for _, n := range e.required {
		if !seen[n] {
			missed = append(missed, n)
		}
	}
	if len(missed) > 0 {
		return fmt.Errorf("%d rows of writer %d were acknowledged before the read began, and are not there: %s",
			len(missed), e.history.writer, abbreviate(missed))
	}
	return nil
}

// abbreviate formats list, truncated to its first 8 numbers.
func abbreviate(list []int) string {
	if len(list) > 8 {
		return fmt.Sprint(list[:8]) + " …"
	}
	return fmt.Sprint(list)
}
