// Package glance lays out the health of a cluster for a terminal: the verdict, each problem with
// its commands, and then the members. It doesn't evaluate the health, and opens no connections.
package glance

import (
	"cmp"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
)

// style holds the parameters of an ANSI escape sequence.
type style string

const (
	plain  style = ""
	bold   style = "1"
	red    style = "1;31"
	green  style = "1;32"
	yellow style = "1;33"
)

// Screen prints to a terminal with the given number of columns.
type Screen struct {
	Out   *output.Printer
	Width int
	Color bool
}

// Health prints the verdict, the causes, the problems and the notices.
func (s Screen) Health(status health.Status) {
	text, color := verdict(status)
	s.wrap(color, "", text)
	problems, notices := health.SplitNotices(health.WithoutParts(status.Details))
	causes, harmless := health.SplitNotices(health.WithoutParts(status.Causes))
	for _, p := range causes {
		s.problem("cause   ", p)
	}
	for _, p := range problems {
		s.problem("problem ", p)
	}
	for _, p := range slices.Concat(harmless, notices) {
		s.problem("notice  ", p)
	}
}

func verdict(status health.Status) (string, style) {
	switch status.State {
	case health.Healthy:
		return status.String(), green
	case health.Degraded:
		if status.Outage {
			return "OUTAGE: requests for rows fail. metasrv is degraded, and still accepts changes of metadata", red
		}
		return status.String(), yellow
	}
	return status.String() + "; metasrv accepts no writes", red
}

// problem prints p with its steps. A command is never wrapped, so that it can be copied.
func (s Screen) problem(label string, p health.Problem) {
	m, indent := p.ToProto(), strings.Repeat(" ", len(label))
	s.Out.Printf("\n")
	s.Paragraph(label, cmp.Or(m.Description, m.Text)) // earlier releases send only the text
	for _, step := range m.Steps {
		if step.Command == "" {
			s.Paragraph(indent, step.Advice)
			continue
		}
		s.Paragraph(indent, step.Advice+":")
		command := cli.Sanitize(step.Command)
		margin := min(len(indent)+2, max(0, s.Width-cli.DisplayWidth(command)))
		s.line(bold, strings.Repeat(" ", margin)+command)
	}
}

// Paragraph prints text after a label. It wraps at spaces, and indents by the label's width.
func (s Screen) Paragraph(label, text string) { s.wrap(plain, label, text) }

func (s Screen) wrap(st style, label, text string) {
	words := strings.Split(cli.Sanitize(text), " ")
	line := label + words[0]
	for _, word := range words[1:] {
		if cli.DisplayWidth(line+" "+word) <= s.Width {
			line += " " + word
			continue
		}
		s.line(st, line)
		line = strings.Repeat(" ", len(label)) + word
	}
	s.line(st, line)
}

func (s Screen) line(st style, text string) {
	if s.Color && st != plain {
		s.Out.Printf("\x1b[%sm%s\x1b[0m\n", st, text)
		return
	}
	s.Out.Printf("%s\n", text)
}

// Table prints rows, of which the first has the names of the columns. It leaves out the optional
// columns, in their order, until the table fits.
func (s Screen) Table(rows [][]string, optional ...string) {
	tooWide := func(line string) bool { return cli.DisplayWidth(line) > s.Width }
	text := tableWithout(rows, nil)
	for i := 0; i < len(optional) && slices.ContainsFunc(strings.Split(text, "\n"), tooWide); i++ {
		text = tableWithout(rows, optional[:i+1])
	}
	s.Out.Printf("%s", output.SafeText(text))
}

func tableWithout(rows [][]string, omitted []string) string {
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b))
	for _, row := range rows {
		var cells []string
		for i, cell := range row {
			if !slices.Contains(omitted, rows[0][i]) {
				cells = append(cells, cell)
			}
		}
		g.Row(cells...)
	}
	g.Flush()
	return b.String()
}
