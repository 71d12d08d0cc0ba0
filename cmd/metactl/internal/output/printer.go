package output

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// Printer writes the output of metactl. It escapes control characters in format arguments and table
// cells, which may come from the cluster. Format strings are trusted.
type Printer struct {
	w io.Writer
	// Terminal is true if the output is a terminal rather than a pipe or file.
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
func (p *Printer) Printf(format string, args ...any) { _ = p.PrintRaw(string(Textf(format, args...))) }

// PrintRaw writes s without escaping, for JSON or terminal control sequences. After a failed write,
// it always returns that write's error.
func (p *Printer) PrintRaw(s string) error {
	if p.err == nil {
		_, p.err = io.WriteString(p.w, s)
	}
	return p.err
}

// write is like PrintRaw, for bytes.
func (p *Printer) write(b []byte) error {
	if p.err == nil {
		_, p.err = p.w.Write(b)
	}
	return p.err
}

// PrintKey prints a key of the key-value store, followed by a newline. Control characters are
// escaped only on a terminal.
func (p *Printer) PrintKey(b []byte) { p.printStoredBytes(b, Textf("%s", b)) }

// PrintValue is like PrintKey, but keeps the line breaks in b.
func (p *Printer) PrintValue(b []byte) { p.printStoredBytes(b, EscapeLines(string(b))) }

func (p *Printer) printStoredBytes(b []byte, plain SafeText) {
	if p.Terminal {
		b = []byte(plain)
	}
	_ = p.PrintRaw(string(b) + "\n")
}

// SafeText is text whose control characters are already escaped. It may have several lines, and is
// written unchanged.
type SafeText string

// Textf is like fmt.Sprintf, but escapes control characters in args.
func Textf(format string, args ...any) SafeText {
	for i, arg := range args {
		switch arg.(type) {
		case SafeText, int, uint32, uint64, float64: // safe, and %* needs a real int
		default:
			args[i] = escapedArg{arg}
		}
	}
	return SafeText(fmt.Sprintf(format, args...))
}

// escapedArg is a fmt.Formatter that escapes control characters in the formatted value.
type escapedArg struct{ value any }

func (a escapedArg) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, cli.Sanitize(fmt.Sprintf(fmt.FormatString(f, verb), a.value)))
}

// EscapeLines escapes the control characters in s, except for newlines.
func EscapeLines(s string) SafeText {
	all := strings.Split(s, "\n")
	for i, line := range all {
		all[i] = cli.Sanitize(line)
	}
	return SafeText(strings.Join(all, "\n"))
}

// PrintBuffered collects the output of f, writes it all at once, and returns the write error.
func (p *Printer) PrintBuffered(f func(w *Printer)) error {
	var buf bytes.Buffer
	f(&Printer{w: &buf, Terminal: p.Terminal})
	return p.PrintRaw(buf.String())
}
