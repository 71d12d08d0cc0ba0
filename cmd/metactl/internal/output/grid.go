package output

import (
	"cmp"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// columnGap is the space between two columns.
const columnGap = 2

// Grid is a text table with aligned columns. Column widths carry over from one Flush to the next,
// and only grow.
type Grid struct {
	out *Printer
	// cells holds the cells of all unwritten rows, and rows the number of cells in each row.
	cells  []cell
	rows   []int
	widths []int
	buf    []byte
}

// cell is escaped text with its width in terminal columns.
type cell struct {
	text  string
	width int
}

// NewGrid returns a Grid with the given column headers. Without columns, it has no header row.
func NewGrid(to *Printer, columns ...string) *Grid {
	g := &Grid{out: to}
	if len(columns) > 0 {
		g.Row(columns...)
	}
	return g
}

// Terminal reports whether g prints to a terminal.
func (g *Grid) Terminal() bool { return g.out.Terminal }

// Row adds a row, and escapes control characters in its cells.
func (g *Grid) Row(cells ...string) {
	for i, text := range cells {
		c := cell{text: cli.Sanitize(cmp.Or(text, EmptyCell))}
		if i == len(g.widths) {
			g.widths = append(g.widths, 0)
		}
		if i < len(cells)-1 { // the last cell needs no padding
			c.width = cli.DisplayWidth(c.text)
			g.widths[i] = max(g.widths[i], c.width)
		}
		g.cells = append(g.cells, c)
	}
	g.rows = append(g.rows, len(cells))
}

// Flush writes the rows that were added since the last flush.
func (g *Grid) Flush() {
	b, cells := g.buf[:0], g.cells
	for _, n := range g.rows {
		for i, c := range cells[:n] {
			b = append(b, c.text...)
			if i < n-1 {
				for range g.widths[i] - c.width + columnGap {
					b = append(b, ' ')
				}
			}
		}
		b, cells = append(b, '\n'), cells[n:]
	}
	g.buf, g.cells, g.rows = b, g.cells[:0], g.rows[:0]
	_ = g.out.write(b) // the printer keeps the error
}
