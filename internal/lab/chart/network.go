package chart

import (
	"image/color"
	"math"
	"slices"
	"strconv"

	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// Network is a figure of nodes at sites and the links between them. The sites are drawn in a ring.
type Network struct {
	Title string
	Notes []string // below the title
	Sites []Place
	Links []Join
	Marks map[int]int // colours of nodes that have another one than most, by id
}

// Place is a site with its nodes.
type Place struct {
	Name  string
	Note  string // below the name
	Nodes []int  // ids, by which links name them
}

// Join is a link between two nodes.
type Join struct {
	From, To int
	Label    string // once for all links between two sites that have the same
	Colour   int    // index into the palette; -1: grey
	Strong   bool   // a thick line
	Arrow    bool   // it goes one way
}

const (
	nodeSize = vg.Length(9)  // radius of a node
	nodeStep = vg.Length(27) // between two nodes of a site
)

// Save writes the figure to a file, in the format that its ending names.
func (n *Network) Save(file string) error { return save(file, n) }

// radius is that of a site.
func (p *Place) radius() vg.Length {
	if len(p.Nodes) < 2 {
		return nodeSize + gap
	}
	return nodeStep/2/vg.Length(math.Sin(math.Pi/float64(len(p.Nodes)))) + nodeSize + gap
}

// size is how large the figure is, in points.
func (n *Network) size() (width, height float64) {
	around := 0.0
	for i := range n.Sites {
		around += 2*float64(n.Sites[i].radius()) + 70
	}
	width = max(560, around/math.Pi+260)
	return width, 0.72 * width
}

// draw puts everything on a canvas: sites, links, nodes, and what is written.
func (n *Network) draw(canvas draw.Canvas) error {
	canvas.SetColor(color.White)
	canvas.Fill(canvas.Rectangle.Path())
	canvas = draw.Crop(canvas, gap, -gap, gap, -gap)
	top := canvas.Max.Y
	for i, line := range append([]string{n.Title}, n.Notes...) {
		style := letters(small)
		if i == 0 {
			style = letters(large)
		}
		style.YAlign = draw.YTop
		canvas.FillText(style, vg.Point{X: canvas.Min.X, Y: top}, line)
		top -= style.Font.Size * 1.4
	}
	canvas.Max.Y = top
	l := n.arrange(canvas)
	for i := range n.Sites {
		circle(canvas, l.sites[i], n.Sites[i].radius(), grey(236))
	}
	for i := range n.Links {
		l.line(canvas, &n.Links[i])
	}
	l.labels(canvas, n.Links)
	for i := range n.Sites {
		l.site(canvas, i, &n.Sites[i], n.Marks)
	}
	return nil
}

// layout is where everything is.
type layout struct {
	centre vg.Point
	sites  []vg.Point
	nodes  map[int]vg.Point // by id
	home   map[int]int      // the site of a node
}

// arrange puts the sites in a ring, and the nodes of each in a smaller one.
func (n *Network) arrange(c draw.Canvas) *layout {
	l := &layout{nodes: map[int]vg.Point{}, home: map[int]int{}}
	l.centre = vg.Point{X: (c.Min.X + c.Max.X) / 2, Y: (c.Min.Y + c.Max.Y) / 2}
	largest := vg.Length(0)
	for i := range n.Sites {
		largest = max(largest, n.Sites[i].radius())
	}
	wide, high := l.centre.X-c.Min.X-largest-60, l.centre.Y-c.Min.Y-largest-2*small-gap
	for i := range n.Sites {
		angle := math.Pi/2 + math.Pi/float64(len(n.Sites)) - 2*math.Pi*float64(i)/float64(len(n.Sites))
		at := l.centre
		if len(n.Sites) > 1 {
			at = around(at, wide, high, angle)
		}
		l.sites = append(l.sites, at)
		nodes := n.Sites[i].Nodes
		for k, id := range nodes {
			l.home[id], l.nodes[id] = i, at
			if r := n.Sites[i].radius() - nodeSize - gap; len(nodes) > 1 { // askew, so that few links cross
				l.nodes[id] = around(at, r, r, angle+math.Pi*3/8-2*math.Pi*float64(k)/float64(len(nodes)))
			}
		}
	}
	return l
}

func around(p vg.Point, wide, high vg.Length, angle float64) vg.Point {
	return vg.Point{X: p.X + wide*vg.Length(math.Cos(angle)), Y: p.Y + high*vg.Length(math.Sin(angle))}
}

func circle(c draw.Canvas, at vg.Point, radius vg.Length, fill color.Color) {
	c.DrawGlyph(draw.GlyphStyle{Color: fill, Radius: radius, Shape: draw.CircleGlyph{}}, at)
}

// line draws one link.
func (l *layout) line(c draw.Canvas, j *Join) {
	from, to := l.nodes[j.From], l.nodes[j.To]
	style := draw.LineStyle{Color: grey(170), Width: 0.8}
	if j.Colour >= 0 {
		style.Color = palette(j.Colour)
	}
	if j.Strong {
		style.Width = 2
	}
	c.StrokeLine2(style, from.X, from.Y, to.X, to.Y)
	if !j.Arrow {
		return
	}
	angle := math.Atan2(float64(to.Y-from.Y), float64(to.X-from.X))
	tip := around(to, nodeSize+1, nodeSize+1, angle+math.Pi)
	side := func(turn float64) vg.Point { return around(tip, 8, 8, angle+math.Pi+turn) }
	c.FillPolygon(style.Color, []vg.Point{tip, side(-0.4), side(0.4)})
}

// labels writes what links say, nearer to one end, as many lines cross in the middle.
func (l *layout) labels(c draw.Canvas, links []Join) {
	type written struct {
		from, to int
		label    string
	}
	var done []written
	var taken []vg.Rectangle
	style := letters(small)
	style.XAlign, style.YAlign = draw.XCenter, draw.YCenter
	for _, j := range links {
		w := written{min(l.home[j.From], l.home[j.To]), max(l.home[j.From], l.home[j.To]), j.Label}
		if j.Label == "" || slices.Contains(done, w) {
			continue
		}
		done = append(done, w)
		at, room := l.free(&j, taken)
		taken = append(taken, room)
		c.SetColor(color.White)
		c.Fill(room.Path())
		c.FillText(style, at, j.Label)
	}
}

// free is a place on a link where its label covers no other, if there is one.
func (l *layout) free(j *Join, taken []vg.Rectangle) (at vg.Point, room vg.Rectangle) {
	from, to := l.nodes[j.From], l.nodes[j.To]
	half := vg.Point{X: width(j.Label)/2 + 2, Y: small * 0.65}
	for _, part := range []vg.Length{0.36, 0.64, 0.42, 0.3, 0.58, 0.7, 0.25, 0.75} {
		at = from.Add(to.Sub(from).Scale(part))
		room = vg.Rectangle{Min: at.Sub(half), Max: at.Add(half)}
		if !slices.ContainsFunc(taken, func(o vg.Rectangle) bool {
			return room.Min.X < o.Max.X && o.Min.X < room.Max.X && room.Min.Y < o.Max.Y && o.Min.Y < room.Max.Y
		}) {
			break
		}
	}
	return at, room
}

// site draws the nodes of a site, and writes its name on the side that is away from the middle.
func (l *layout) site(c draw.Canvas, i int, p *Place, marks map[int]int) {
	number := letters(small)
	number.XAlign, number.YAlign, number.Color = draw.XCenter, draw.YCenter, color.White
	for _, id := range p.Nodes {
		circle(c, l.nodes[id], nodeSize, palette(marks[id]))
		c.FillText(number, l.nodes[id], strconv.Itoa(id))
	}
	at := l.sites[i]
	name, note := letters(normal), letters(small)
	name.XAlign, note.XAlign, note.Color = draw.XCenter, draw.XCenter, grey(90)
	below := p.radius() + normal*1.2
	lines := []vg.Length{at.Y - below, at.Y - below - small*1.3}
	if at.Y > l.centre.Y {
		lines = []vg.Length{at.Y + p.radius() + small*1.6, at.Y + p.radius() + small*0.4}
	}
	c.FillText(name, vg.Point{X: at.X, Y: lines[0]}, p.Name)
	c.FillText(note, vg.Point{X: at.X, Y: lines[1]}, p.Note)
}
