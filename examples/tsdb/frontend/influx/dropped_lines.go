package influx

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// maxReportedLines is the maximum number of skipped lines listed in an error response.
const maxReportedLines = 3

// lineError is an error together with its line number in the request body.
type lineError struct {
	line int
	err  error
}

// Error implements error.
func (e *lineError) Error() string { return fmt.Sprintf("line %d: %s", e.line, e.err) }

// Unwrap returns the error without the line number.
func (e *lineError) Unwrap() error { return e.err }

// droppedLines collects the errors of the request's lines that can't be stored.
type droppedLines struct {
	lines []*lineError
	// validRows is the number of rows produced by the valid lines.
	validRows int
}

// add records that a line can't be stored because of err.
func (d *droppedLines) add(line int, err error) { d.lines = append(d.lines, &lineError{line, err}) }

// err returns the error for the client, or nil if no line was dropped. The message mimics
// InfluxDB's, because Telegraf matches on it to avoid resending the valid lines.
func (d *droppedLines) err() error {
	if len(d.lines) == 0 {
		return nil
	}
	slices.SortFunc(d.lines, func(a, b *lineError) int { return a.line - b.line })
	var named []string
	for _, l := range d.lines[:min(maxReportedLines, len(d.lines))] {
		named = append(named, l.Error())
	}
	if more := len(d.lines) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more", more))
	}
	text := fmt.Sprintf("partial write: %s dropped=%d", strings.Join(named, "; "), len(d.lines))
	if d.validRows == 0 {
		text = "unable to parse: " + strings.Join(named, "; ")
	}
	return &ingest.RequestError{Status: http.StatusBadRequest, Text: text, Line: d.lines[0].line}
}
