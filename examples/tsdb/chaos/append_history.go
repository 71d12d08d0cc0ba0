package main

import (
	"fmt"
	"sync"
)

// appendHistory tracks the writes of one writer to a table without a primary key. The writer sends
// the rows 1, 2, 3 and so on, each only once. So a read shows if a row is stored twice.
type appendHistory struct {
	writer int

	mu sync.Mutex
	// rows has the state of each sent row. rows[0] is row 1.
	rows []outcome
}

type outcome byte

// A sent row may or may not be stored. An acknowledged row must be stored.
const (
	sent outcome = iota
	acknowledged
)

// send records that n rows are about to be sent. It returns the first of them.
func (s *appendHistory) send(n int) (first int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first = len(s.rows) + 1
	s.rows = append(s.rows, make([]outcome, n)...)
	return first
}

// acknowledge records that rows were acknowledged.
func (s *appendHistory) acknowledge(first, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range n {
		s.rows[first-1+i] = acknowledged
	}
}

// counts returns how many rows were sent, and how many of them were acknowledged.
func (s *appendHistory) counts() (all, known int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.rows {
		if o == acknowledged {
			known++
		}
	}
	return len(s.rows), known
}

// expectation describes the rows that a read must find if it begins now. from is the first row that
// the read covers, and must has the acknowledged rows.
type expectation struct {
	stream   *appendHistory
	from     int
	required []int
}

// expect returns the expectation for a read of the last rows. If last is 0, the read covers all
// rows.
func (s *appendHistory) expect(last int) expectation {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := expectation{stream: s, from: 1}
	if last > 0 {
		e.from = max(1, len(s.rows)-last+1)
	}
	for n := e.from; n <= len(s.rows); n++ {
		if s.rows[n-1] == acknowledged {
			e.required = append(e.required, n)
		}
	}
	return e
}

// check returns an error if the rows that the read has found are wrong.
func (e expectation) check(found []int) error {
	all, _ := e.stream.counts()
	seen := make(map[int]bool, len(found))
	for _, n := range found {
		switch {
		case seen[n]:
			return fmt.Errorf("row %d of writer %d is there twice", n, e.stream.writer)
		case n < e.from || n > all:
			return fmt.Errorf("row %d of writer %d was never sent", n, e.stream.writer)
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
			len(missed), e.stream.writer, abbreviate(missed))
	}
	return nil
}

// abbreviate returns the first few of many numbers.
func abbreviate(list []int) string {
	if len(list) > 8 {
		return fmt.Sprint(list[:8]) + " …"
	}
	return fmt.Sprint(list)
}
