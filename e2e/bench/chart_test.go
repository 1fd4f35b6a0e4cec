package bench

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// chart shows how results grow with the fleet.
type chart struct {
	file, title string
	results     []string // names of the results to plot
	baseline    bool     // also plot the baseline of the first result
}

var charts = []chart{
	{"cpu", "Idle server CPU", []string{idleCPU}, true},
	{"memory", "Server memory", []string{idleMemory}, true},
	{"operations", "Server CPU per node", []string{"Rollout: CPU per node", "Batch: CPU per node"}, false},
	{"lists", "Response time", []string{nodeListPage, statusPage}, false},
}

type series struct {
	name   string
	points []record
}

// renderCharts adds the charts that have data to files, and returns the Markdown
// that shows them.
func renderCharts(records []record, files map[string]string) (markdown string) {
	for _, c := range charts {
		var lines []series
		for _, name := range c.results {
			if points := filter(records, func(r record) bool { return r.Name == name && r.Value > 0 }); len(points) > 0 {
				slices.SortFunc(points, func(a, b record) int { return a.Nodes - b.Nodes })
				lines = append(lines, series{name, points})
			}
		}
		if len(lines) == 0 {
			continue
		}
		if points := filter(lines[0].points, func(r record) bool { return r.Baseline > 0 }); c.baseline && len(points) > 0 {
			for i := range points {
				points[i].Value = points[i].Baseline
			}
			lines[0].name = "Beckon"
			lines = append(lines, series{points[0].BaselineName, points})
		}
		path := "images/performance-" + c.file + ".svg"
		files[path] = renderSVG(fmt.Sprintf("%s (%s)", c.title, lines[0].points[0].Unit), lines)
		markdown += fmt.Sprintf("![%s by fleet size](%s)\n", c.title, path)
	}
	return markdown
}

// renderSVG draws up to two series with logarithmic axes.
func renderSVG(title string, lines []series) string {
	const left, right, top, bottom = 60.0, 390.0, 66.0, 240.0
	var all []record
	low, high := math.Inf(1), math.Inf(-1)
	for _, line := range lines {
		for _, p := range line.points {
			all = append(all, p)
			low, high = min(low, math.Floor(math.Log10(p.Value))), max(high, math.Floor(math.Log10(p.Value))+1)
		}
	}
	sizes := fleetSizes(all)
	span := max(math.Log10(float64(sizes[len(sizes)-1])/float64(sizes[0])), 1)
	x := func(nodes int) float64 {
		return left + 25 + (right-left-50)*math.Log10(float64(nodes)/float64(sizes[0]))/span
	}
	y := func(value float64) float64 { return bottom - (bottom-top)*(math.Log10(value)-low)/(high-low) }

	var svg strings.Builder
	element := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	text := func(x, y float64, anchor, color, s string) {
		element(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s">%s</text>`, x, y, anchor, color, html.EscapeString(s))
	}
	const gray = "#57606a"
	element(`<svg xmlns="http://www.w3.org/2000/svg" width="410" height="276" font-family="sans-serif" font-size="12">`)
	element(`<rect width="410" height="276" fill="#fff"/>`)
	element(`<text x="12" y="22" font-size="14" font-weight="bold">%s</text>`, html.EscapeString(title))
	for exponent := low; exponent <= high; exponent++ {
		value := math.Pow(10, exponent)
		element(`<path d="M%.1f %.1fH%.1f" stroke="#d8dee4"/>`, left, y(value), right)
		text(left-6, y(value)+4, "end", gray, fmt.Sprintf("%.*f", int(max(0, -exponent)), value))
	}
	for _, size := range sizes {
		text(x(size), bottom+26, "middle", gray, formatCount(size)+" nodes")
	}
	for i, line := range lines {
		color := []string{"#0969da", "#bc4c00"}[i]
		text(12+190*float64(i), 42, "start", color, "● "+line.name)
		var path []string
		for _, p := range line.points {
			px, py := x(p.Nodes), y(p.Value)
			path = append(path, fmt.Sprintf("%.1f,%.1f", px, py))
			element(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, px, py, color)
			// Label the higher of two points above it, and the lower one below it.
			offset := -8.0
			if slices.ContainsFunc(all, func(q record) bool { return q.Nodes == p.Nodes && q.Value > p.Value }) {
				offset = 16
			}
			text(px, py+offset, "middle", color, formatValue(p.Value))
		}
		element(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`, strings.Join(path, " "), color)
	}
	element(`</svg>`)
	return svg.String()
}
