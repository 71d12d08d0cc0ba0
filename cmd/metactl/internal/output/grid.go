package output

import (
	"slices"
	"strings"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// columnGap is the space between two columns.
const columnGap = 2

// Grid is a text table with aligned columns. Column widths carry over from one Flush to the next,
// and only grow.
type Grid struct {
	out    *Printer
	rows   [][]string
	widths []int
}

// NewGrid returns a Grid with the given column headers. Without columns, it has no header row.
func NewGrid(to *Printer, columns ...string) *Grid {
	g := &Grid{out: to}
	if len(columns) > 0 {
		g.Row(columns...)
	}
	return g
}

// Row adds a row, and escapes control characters in its cells.
func (g *Grid) Row(cells ...string) {
	row := make([]string, len(cells))
	for i, c := range cells {
		if c == "" {
			c = EmptyCell
		}
		row[i] = cli.Sanitize(c)
		if i == len(g.widths) {
			g.widths = append(g.widths, 0)
		}
		if i < len(cells)-1 { // the last cell needs no padding
			g.widths[i] = max(g.widths[i], cli.DisplayWidth(row[i]))
		}
	}
	g.rows = append(g.rows, row)
}

// Flush writes the rows that were added since the last flush.
func (g *Grid) Flush() {
	var b strings.Builder
	for _, row := range g.rows {
		for i, cell := range row {
			b.WriteString(cell)
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", g.widths[i]-cli.DisplayWidth(cell)+columnGap))
			}
		}
		b.WriteByte('\n')
	}
	g.rows = slices.Delete(g.rows, 0, len(g.rows))
	g.out.Printf("%s", SafeText(b.String()))
}
