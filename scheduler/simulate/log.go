package simulate

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// Entry is a line of the decision log.
type Entry struct {
	// At is the scenario time of the decision, in seconds.
	At     int64  `json:"at"`
	Op     string `json:"op"`
	Region int    `json:"region"`
	From   int    `json:"from"`
	To     int    `json:"to"`
	Why    string `json:"why"`
}

// WriteLog writes the decisions as lines of JSON, in the order in which they were made.
func (r *Result) WriteLog(w io.Writer) error {
	var lines bytes.Buffer
	e := json.NewEncoder(&lines)
	e.SetEscapeHTML(false)
	for _, entry := range r.Log {
		if err := e.Encode(entry); err != nil {
			return err
		}
	}
	_, err := w.Write(lines.Bytes())
	return err
}

func (p *simulation) logDecisions(at int64, decided ...balance.Decision) {
	for _, d := range decided {
		p.log = append(p.log, Entry{At: at, Op: d.Op, Region: d.Region, From: d.From, To: d.To, Why: d.Why})
	}
}
