package influx

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/ingest"
)

// maxReportedLines is the maximum number of skipped lines listed in an error response.
const maxReportedLines = 3

// droppedLines counts the lines of a request that can't be stored, and keeps the first reasons.
type droppedLines struct {
	count, firstLine int
	reasons          []string
}

// add records that a line can't be stored because of err. The reason quotes text, unless it is nil.
func (d *droppedLines) add(line int, text []byte, err error) {
	if d.count++; d.count > maxReportedLines {
		return
	}
	if decoding, ok := errors.AsType[*lineprotocol.DecodeError](err); ok {
		err = fmt.Errorf("at column %d: %w", decoding.Column, decoding.Err)
	}
	if text != nil {
		err = fmt.Errorf("%s: %w", quoteLine(text), err)
	}
	d.firstLine, d.reasons = cmp.Or(d.firstLine, line), append(d.reasons, fmt.Sprintf("line %d: %.2000s", line, err))
}

// err returns the error for the client, or nil if no line was dropped. The message mimics
// InfluxDB's, because Telegraf matches on it to avoid resending the valid lines.
func (d *droppedLines) err(storedRows int) error {
	if d.count == 0 {
		return nil
	}
	reasons := strings.Join(d.reasons, "; ")
	if more := d.count - len(d.reasons); more > 0 {
		reasons += fmt.Sprintf("; %d more", more)
	}
	text := fmt.Sprintf("partial write: %s dropped=%d", reasons, d.count)
	if storedRows == 0 {
		text = "unable to parse: " + reasons
	}
	return &ingest.RequestError{Status: http.StatusBadRequest, Text: text, Line: d.firstLine}
}
