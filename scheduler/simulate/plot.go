package simulate

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"math"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// Plot dimensions, in pixels.
const (
	plotWidth  = 1200
	plotHeight = 480
	plotLeft   = 50
	plotTop    = 40
	// plotPoints is the maximum number of points in each node's line.
	plotPoints = 600
)

// Plot writes an SVG chart of each node's utilisation over time. Each move or leader transfer is
// drawn as a vertical line between its two nodes, with the reason as a tooltip.
func (r *Result) Plot(w io.Writer, s *Scenario) error {
	p := &plot{steps: len(r.Utilisation), step: s.Step, yMax: 1, lines: r.Utilisation}
	for _, row := range r.Utilisation {
		for _, u := range row {
			if float64(u) > p.yMax {
				p.yMax = float64(u)
			}
		}
	}
	fmt.Fprintf(&p.out, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="%d" y="20" font-size="15">%s: utilisation of %d nodes, %d moves, %d changes of leaders</text>
`, plotWidth+2*plotLeft, plotHeight+2*plotTop, plotLeft, html.EscapeString(s.Name), len(s.Nodes), r.Moves, r.Leads)
	p.drawAxes()
	for n := range s.Nodes {
		p.drawNode(n)
	}
	for _, e := range r.Log {
		p.drawDecision(e)
	}
	p.out.WriteString("</svg>\n")
	_, err := w.Write(p.out.Bytes())
	return err
}

type plot struct {
	out   bytes.Buffer
	steps int
	step  int64
	// yMax is the utilisation at the top of the y axis.
	yMax  float64
	lines [][]float32
}

func (p *plot) x(step float64) float64 {
	return plotLeft + plotWidth*step/float64(p.steps)
}

func (p *plot) y(utilisation float64) float64 {
	return plotTop + plotHeight*(1-utilisation/p.yMax)
}

func (p *plot) drawAxes() {
	for percent := 0; float64(percent) <= p.yMax*100; percent += 10 {
		y := p.y(float64(percent) / 100)
		colour := "#ddd"
		if percent == 90 {
			colour = "#c00"
		}
		fmt.Fprintf(&p.out, `<path d="M%d %.1fh%d" stroke="%s"/><text x="8" y="%.1f">%d %%</text>`+"\n",
			plotLeft, y, plotWidth, colour, y+4, percent)
	}
	hours := float64(p.steps) * float64(p.step) / hour
	unit := math.Ceil(hours / 12)
	for h := 0.0; h <= hours; h += unit {
		fmt.Fprintf(&p.out, `<text x="%.1f" y="%d">%.0f h</text>`+"\n", p.x(h*hour/float64(p.step)), plotTop+plotHeight+18, h)
	}
}

// drawNode draws the utilisation line of node n, averaging steps down to at most plotPoints points.
func (p *plot) drawNode(n int) {
	bucket := max(1, (p.steps+plotPoints-1)/plotPoints)
	fmt.Fprintf(&p.out, `<path fill="none" stroke="hsl(%d,65%%,45%%)" d="`, n*137%360)
	draw := "M"
	for from := 0; from < p.steps; from += bucket {
		to := min(p.steps, from+bucket)
		sum := 0.0
		for _, row := range p.lines[from:to] {
			sum += float64(row[n])
		}
		if math.IsNaN(sum) { // the node was offline
			draw = "M"
			continue
		}
		fmt.Fprintf(&p.out, "%s%.1f %.1f", draw, p.x(float64(from+to)/2), p.y(sum/float64(to-from)))
		draw = "L"
	}
	fmt.Fprintf(&p.out, `"><title>node %d</title></path>`+"\n", n)
}

func (p *plot) drawDecision(e Entry) {
	step := int(e.At / p.step)
	from, to := float64(p.lines[step][e.From]), float64(p.lines[step][e.To])
	if math.IsNaN(from) { // a lost node
		from = 0
	}
	colour, width := "#000", 1.5
	if e.Op == balance.Lead {
		colour, width = "#999", 0.5
	}
	fmt.Fprintf(&p.out, `<path d="M%.1f %.1fV%.1f" stroke="%s" stroke-width="%g"><title>%s</title></path>`+"\n",
		p.x(float64(step)), p.y(from), p.y(to), colour, width,
		html.EscapeString(fmt.Sprintf("%d s: %s region %d from node %d to %d: %s", e.At, e.Op, e.Region, e.From, e.To, e.Why)))
}
