package output

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// Printer writes text for people. All such output goes through it. The formats are fixed texts of
// metactl. The arguments and the table cells may come from anybody, so Printer converts them to
// plain text, see cli.Plain.
type Printer struct {
	w io.Writer
	// Terminal means that the output goes to a terminal, where no program reads it.
	Terminal bool
	// err is the error of the first failed write. Nothing is written after it.
	err error
}

// NewPrinter returns a printer that writes to w.
func NewPrinter(w io.Writer) *Printer { return &Printer{w: w} }

// Writer returns the underlying writer, for binary output. It doesn't escape anything.
func (p *Printer) Writer() io.Writer { return p.w }

// Err returns the error of the first failed write.
func (p *Printer) Err() error { return p.err }

// Printf writes formatted text, with the control characters in args escaped.
func (p *Printer) Printf(format string, args ...any) { _ = p.Raw(string(Textf(format, args...))) }

// Raw writes s unchanged, such as JSON or control sequences. After a failed write it always
// returns that error.
func (p *Printer) Raw(s string) error {
	if p.err == nil {
		_, p.err = io.WriteString(p.w, s)
	}
	return p.err
}

// Key writes stored bytes and a line break. Control characters are escaped only on a terminal.
func (p *Printer) Key(b []byte) { p.printStored(b, Textf("%s", b)) }

// Value is like Key, but keeps the line breaks in b.
func (p *Printer) Value(b []byte) { p.printStored(b, Lines(string(b))) }

func (p *Printer) printStored(b []byte, plain Text) {
	if p.Terminal {
		b = []byte(plain)
	}
	_ = p.Raw(string(b) + "\n")
}

// Text is text whose control characters are already escaped. It may have several lines, and is
// written unchanged.
type Text string

// Textf is like fmt.Sprintf, but converts the arguments to plain text.
func Textf(format string, args ...any) Text {
	for i, arg := range args {
		switch arg.(type) {
		case Text, int, uint32, uint64, float64: // an int may be a width
		default:
			args[i] = plainArg{arg}
		}
	}
	return Text(fmt.Sprintf(format, args...))
}

// plainArg formats a value and converts the result to plain text.
type plainArg struct{ value any }

func (a plainArg) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, cli.Plain(fmt.Sprintf(fmt.FormatString(f, verb), a.value)))
}

// Lines converts each line of a text to plain text.
func Lines(s string) Text {
	all := strings.Split(s, "\n")
	for i, line := range all {
		all[i] = cli.Plain(line)
	}
	return Text(strings.Join(all, "\n"))
}

// Buffered writes the whole output of f in one call, and returns the error of that call.
func (p *Printer) Buffered(f func(w *Printer)) error {
	var buf bytes.Buffer
	f(&Printer{w: &buf, Terminal: p.Terminal})
	return p.Raw(buf.String())
}
