package wan

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Find returns the preset of that name, or the profile in the file of that name.
func Find(name string) (Profile, error) {
	if p, ok := Preset(name); ok {
		return p, nil
	}
	if _, err := vfs.Stat(name); errors.Is(err, os.ErrNotExist) {
		return Profile{}, &config.Problem{What: fmt.Sprintf("%.80q is neither a profile nor a file", name),
			Remedy: "give a file, or one of " + strings.Join(Presets(), ", ")}
	}
	data, err := tomlfile.Read(name, "correct the path")
	if err != nil {
		return Profile{}, err
	}
	return Parse(name, data)
}

// document is a profile as a file has it.
type document struct {
	Name    string        `toml:"name"`
	Preset  string        `toml:"preset"`
	Link    linkSettings  `toml:"link"`
	Inside  linkSettings  `toml:"inside"`
	Uplink  rateSettings  `toml:"uplink"`
	Site    []siteTable   `toml:"site"`
	Between []betweenPart `toml:"between"`
	Event   []eventPart   `toml:"event"`
}

type siteTable struct {
	Name     string `toml:"name"`
	Replicas []int  `toml:"replicas"`
}

type betweenPart struct {
	From   string `toml:"from"`
	To     string `toml:"to"`
	OneWay bool   `toml:"one_way"`
	linkSettings
}

type eventPart struct {
	At   tomlfile.Duration `toml:"at"`
	Ramp tomlfile.Duration `toml:"ramp"`
	From []int             `toml:"from"`
	To   []int             `toml:"to"`
	Both bool              `toml:"both"`
	linkSettings
}

// linkSettings are what a table says about a link; nil: nothing.
type linkSettings struct {
	Delay     *tomlfile.Duration `toml:"delay"`
	Jitter    *jitter            `toml:"jitter"`
	Loss      *loss              `toml:"loss"`
	Duplicate *float64           `toml:"duplicate"`
	Reorder   *bool              `toml:"reorder"`
	MTU       *int               `toml:"mtu"`
	Down      *bool              `toml:"down"`
	rateSettings
}

type rateSettings struct {
	RateBits *int64             `toml:"rate_bits"`
	Burst    *int               `toml:"burst"`
	Queue    *tomlfile.Duration `toml:"queue"`
}

// Parse reads a profile from a file's text; file is its name in messages. It is strict: what it does not know is a fault.
func Parse(file string, data []byte) (Profile, error) {
	var d document
	f, err := tomlfile.Decode(file, "docs/internals/lab.md", data, &d)
	if err != nil {
		return Profile{}, err
	}
	p, err := d.profile()
	return p, f.Place(err)
}

func (d *document) profile() (Profile, error) {
	var p Profile
	if d.Preset != "" {
		var ok bool
		if p, ok = Preset(d.Preset); !ok {
			return p, &config.Problem{Field: "preset", What: fmt.Sprintf("there is no profile %.40q", d.Preset),
				Remedy: "use one of " + strings.Join(Presets(), ", ")}
		}
	}
	if d.Name != "" {
		p.Name = d.Name
	}
	d.Link.apply(&p.Link)
	d.Inside.apply(&p.Inside)
	d.Uplink.apply(&p.Uplink)
	if len(d.Site) > 0 {
		p.Sites, p.Between = nil, nil
	}
	for _, s := range d.Site {
		p.Sites = append(p.Sites, Site(s))
	}
	var between []Between
	for _, b := range d.Between {
		link := p.Link
		b.apply(&link)
		between = append(between, Between{From: b.From, To: b.To, OneWay: b.OneWay, Link: link})
	}
	p.Between = append(between, p.Between...) // the first that fits holds
	for _, e := range d.Event {
		p.Events = append(p.Events, Event{
			At: time.Duration(e.At), Ramp: time.Duration(e.Ramp), From: e.From, To: e.To, Both: e.Both, Change: e.apply,
		})
	}
	return p, nil
}

// set changes what a setting says, if it is given.
func set[T, S any](dst *T, value *S, convert func(S) T) {
	if value != nil {
		*dst = convert(*value)
	}
}

func same[T any](v T) T { return v }

func (s *linkSettings) apply(l *Link) {
	set(&l.Delay, s.Delay, tomlfile.Duration.Value)
	set(&l.Jitter, s.Jitter, func(j jitter) Jitter { return Jitter(j) })
	set(&l.Loss, s.Loss, func(x loss) Loss { return Loss(x) })
	set(&l.Duplicate, s.Duplicate, same)
	set(&l.Reorder, s.Reorder, same)
	set(&l.MTU, s.MTU, same)
	set(&l.Down, s.Down, same)
	s.rateSettings.apply(&l.Rate)
}

func (s *rateSettings) apply(r *Rate) {
	set(&r.Bits, s.RateBits, same)
	set(&r.Burst, s.Burst, same)
	set(&r.Queue, s.Queue, tomlfile.Duration.Value)
}

// jitter is a Jitter as files write it: "2ms", { mean = "1ms", sigma = "500us" } or ["0ms", "1ms", "20ms"].
type jitter Jitter

// UnmarshalTOML implements toml.Unmarshaler.
func (j *jitter) UnmarshalTOML(v any) error {
	*j = jitter{}
	var d tomlfile.Duration
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			if err := d.UnmarshalTOML(value); err != nil {
				return err
			}
			switch key {
			case "mean":
				j.Mean = d.Value()
			case "sigma":
				j.Sigma = d.Value()
			default:
				return fmt.Errorf("there is no %.40q in a jitter; write mean and sigma", key)
			}
		}
	case []any:
		for _, value := range v {
			if err := d.UnmarshalTOML(value); err != nil {
				return err
			}
			j.Table = append(j.Table, d.Value())
		}
	default:
		if err := d.UnmarshalTOML(v); err != nil {
			return err
		}
		j.Uniform = d.Value()
	}
	return nil
}

// loss is a Loss as files write it: 0.01, or { share = 0.02, burst = 5 } for 2 % in runs of 5 packets on average.
type loss Loss

// UnmarshalTOML implements toml.Unmarshaler.
func (l *loss) UnmarshalTOML(v any) error {
	*l = loss{}
	if p, ok := number(v); ok {
		l.Good = p
		return nil
	}
	table, _ := v.(map[string]any)
	share, hasShare := number(table["share"])
	length, hasLength := number(table["burst"])
	if len(table) != 2 || !hasShare || !hasLength {
		return errors.New("it is not a valid loss; write a probability like 0.01, or { share = 0.02, burst = 5 }")
	}
	if !(share >= 0 && share <= 0.9) || !(length >= 1 && length <= 1e6) {
		return errors.New("it is not possible; write a share from 0 to 0.9 and a burst from 1 to 1_000_000 packets")
	}
	*l = loss(Bursts(share, length))
	if l.Enter > 1 {
		return errors.New("it is not possible; so large a share needs longer bursts")
	}
	return nil
}

// number is a number as the parser returns it.
func number(v any) (float64, bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case int64:
		return float64(v), true
	}
	return 0, false
}
