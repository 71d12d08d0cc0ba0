package trail

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Maximum lengths of the text fields of a call, in bytes. Their sum is below audit.MaxBytes.
const (
	maxNameBytes = 128
	maxTextBytes = 400
)

// Shorten truncates the text fields of a call, so that it fits into audit.MaxBytes.
func Shorten(c *metasrvpb.AuditedCall) {
	for _, text := range []*string{&c.Who, &c.Address, &c.Method, &c.RequestId, &c.Outcome, &c.Member} {
		*text = truncate(*text, maxNameBytes)
	}
	for _, text := range []*string{&c.Object, &c.Reason, &c.Error} {
		*text = truncate(*text, maxTextBytes)
	}
}

func truncate(text string, maxBytes int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes-len("…")], "") + "…"
}

// logLine is the JSON form of one audited call in the audit log.
type logLine struct {
	Time      string `json:"time"`
	Member    string `json:"member"`
	Who       string `json:"who"`
	Role      string `json:"role"`
	Proof     string `json:"proof"`
	Address   string `json:"address"`
	Method    string `json:"method"`
	Object    string `json:"object"`
	Reason    string `json:"reason,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	Outcome   string `json:"outcome"`
	Error     string `json:"error,omitempty"`
	// Count and First are set if the line aggregates several calls.
	Count uint64 `json:"count,omitempty"`
	First string `json:"first,omitempty"`
}

func newLogLine(c *metasrvpb.AuditedCall) logLine {
	l := logLine{
		Time: formatTime(c.TimeMs), Member: c.Member, Who: c.Who, Proof: auth.ProofName(c.Proof), Address: c.Address,
		Method: c.Method, Object: c.Object, Reason: c.Reason, RequestID: c.RequestId, Outcome: c.Outcome, Error: c.Error,
	}
	if c.Role != 0 {
		l.Role = auth.NameOf(c.Role)
	}
	if c.Count > 1 {
		l.Count, l.First = c.Count, formatTime(c.FirstMs)
	}
	return l
}

// formatTime formats Unix milliseconds as RFC 3339, in UTC.
func formatTime(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// encodeLine returns a call as one line of JSON.
func encodeLine(c *metasrvpb.AuditedCall) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(newLogLine(c))
	return b.Bytes(), err
}
