// Package output prints the results of metactl as text, tables or JSON. It escapes control
// characters in text from the cluster. It knows no commands or flags, and opens no connections.
package output

import (
	"encoding/json"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The values of --output.
const (
	FormatTable = "table"
	FormatJSON  = "json"
	FormatCSV   = "csv"
)

// EmptyCell is shown in a table cell without a value.
const EmptyCell = "-"

// Renderer prints responses in one output format.
type Renderer struct {
	Out, Err *Printer
	Format   string
	// Stale is true for --stale reads. The Renderer then also prints the staleness of each
	// response.
	Stale bool
}

// Show prints m as JSON if that format is selected, and otherwise calls the text callback. In text
// mode, it also prints the staleness of a stale read.
func (r Renderer) Show(m proto.Message, tables func(w *Printer)) error {
	if resp, ok := m.(interface {
		GetHeader() *metasrvpb.ResponseHeader
	}); ok && r.Stale && r.Format != FormatJSON {
		r.Err.Printf("%s\n", DescribeStaleness(resp.GetHeader()))
	}
	if r.Format == FormatJSON {
		b, err := ToJSON(m)
		if err != nil {
			return err
		}
		return WriteJSON(r.Out, b)
	}
	return r.Out.PrintBuffered(tables)
}

// DescribeStaleness describes how old the response to a stale read may be.
func DescribeStaleness(h *metasrvpb.ResponseHeader) string {
	if h.AgeMs == nil {
		return fmt.Sprintf("%s responded. It does not know how old its state is, because it has not reached a metasrv leader since its start", h.GetMember())
	}
	age := time.Duration(min(h.GetAgeMs(), math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
	return fmt.Sprintf("%s responded. Its state may lack changes of the last %s", h.GetMember(), age)
}

// ToJSON encodes m in the protobuf JSON mapping: 64-bit integers are strings, and enums are names.
// Fields with default values are included, so that scripts always see the same keys.
func ToJSON(m proto.Message) (json.RawMessage, error) {
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
}

// WriteJSON writes v as indented JSON. It indents with encoding/json, because protojson
// deliberately varies its white space between builds.
func WriteJSON(to *Printer, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	return to.PrintRaw(string(b) + "\n")
}
