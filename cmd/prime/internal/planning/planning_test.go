package planning

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
)

// prime has the command that is tested.
var prime commandtest.Program[struct {
	Model Command `cmd:""`
}]

// TestModelComputesWhatIsLeftOut: each of the values is computed from the others, and the answer says which
// one it is.
func TestModelComputesWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	all := map[unknown]string{
		byStrength: "0.54", byProbability: "95%", byRejuvenations: "1", byF: "2", byK: "0", byLifetime: "30",
	}
	strength := func(a *system) float64 { return a.Strength }
	probability := func(a *system) float64 { return a.Probability }
	for _, c := range []struct {
		left []unknown
		of   func(*system) float64
		want float64
	}{
		{[]unknown{byStrength}, strength, 0.6115},
		{[]unknown{byProbability}, probability, 0.9046},
		{[]unknown{byRejuvenations}, func(a *system) float64 { return a.Rejuvenations }, 1.40404},
		{[]unknown{byF}, func(a *system) float64 { return float64(a.F) }, 3},
		{[]unknown{byLifetime}, func(a *system) float64 { return a.Lifetime }, 15.348},
		{[]unknown{byStrength, byProbability, byRejuvenations, byK, byLifetime}, strength, 0.6115},
		{[]unknown{byProbability, byRejuvenations, byK, byLifetime}, probability, 0.9046},
	} {
		args := []string{"model", "--devices"}
		for flag, value := range all {
			if !slices.Contains(c.left, flag) {
				args = append(args, "--"+string(flag), value)
			}
		}
		r := commandtest.Decode[report](t, prime.Must(t, append(args, "--json")...))
		if got := c.of(&r.Answer); r.Computed != c.left[0] || math.Abs(got-c.want) > c.want/10_000 {
			t.Errorf("%v: computed %s, %v, want %v", args, r.Computed, got, c.want)
		}
		text := strings.Join(strings.Fields(prime.Must(t, args...)), " ")
		if !strings.Contains(text, string(c.left[0])+" computed") || strings.Count(text, "computed") != 1 {
			t.Errorf("%v does not say what it computed:\n%s", args, text)
		}
	}
	r := commandtest.Decode[report](t, prime.Must(t, "model", "--strength", "0.74", "--probability", "0.95",
		"--rejuvenations", "2", "--f", "2", "--lifetime", "30", "--json"))
	if r.Computed != byK || r.Answer.K != 2 || r.Answer.N != 11 {
		t.Errorf("k: %s, %+v", r.Computed, r.Answer)
	}
}

// Keys are files by default, and then rejuvenation evicts no intruder.
func TestModelAssumesKeyFiles(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]system{
		"--strength 0.9":                             {Rejuvenations: 0, Probability: 0.0003},
		"--strength 0.9 --devices":                   {Rejuvenations: 1, Probability: 0.9686},
		"--strength 0.9 --devices --rejuvenations 0": {Rejuvenations: 0, Probability: 0.0003},
		"--strength 0.9 --rejuvenations 1":           {Rejuvenations: 1, Probability: 0.9686},
		"--strength 0.999 --probability 0.99":        {Rejuvenations: 0, Probability: 0.99}, // solves for f
	} {
		got := commandtest.Decode[report](t, prime.Must(t, strings.Fields("model --json "+args)...)).Answer
		if got.Rejuvenations != want.Rejuvenations || math.Abs(got.Probability-want.Probability) > 0.0001 {
			t.Errorf("%s: %+v, want %+v", args, got, want)
		}
		text := prime.Must(t, strings.Fields("model "+args)...)
		if strings.Contains(text, "each replica every") != (want.Rejuvenations > 0) ||
			strings.Contains(text, assumesDevices) == strings.Contains(args, "--devices") {
			t.Errorf("%s: a rate above 0 needs its interval, and key files need the note:\n%s", args, text)
		}
	}
}

// TestModelTable: prime model --devices prints the strengths of the paper's first figure, with the answer
// before them.
func TestModelTable(t *testing.T) {
	t.Parallel()
	text := prime.Must(t, "model", "--devices")
	if first, _, _ := strings.Cut(text, "\n"); !strings.Contains(first, "0.8749") {
		t.Errorf("the answer is not in the first line: %s", first)
	}
	fields := strings.Join(strings.Fields(text), " ")
	for _, row := range []string{
		"n=4 f=1 k=0 n=7 f=2 k=0 n=10 f=3 k=0 n=13 f=4 k=0 n=16 f=5 k=0",
		"0.1 0.9585 0.8986 0.8543 0.8266 0.8102", "1 0.8749 0.6115 0.4187 0.3095 0.2488", "48 0.3964 0.0016",
	} {
		if !strings.Contains(fields, row) {
			t.Errorf("the table lacks %q:\n%s", row, text)
		}
	}
	for _, line := range strings.Split(text, "\n") {
		if len(line) > 100 {
			t.Errorf("too wide for a terminal: %s", line)
		}
	}
	// Where there is no answer, the others keep their columns.
	text = prime.Must(t, "model", "--strength", "1e-12", "--probability", "0.99", "--rejuvenations", "48", "--f", "5")
	_, table, _ := strings.Cut(text, "a day  ")
	rows := strings.Split(strings.TrimSpace(table), "\n")[1:]
	if !strings.Contains(table, " - ") || len(rows) != 10 {
		t.Errorf("every group of hopeless replicas lives:\n%s", text)
	}
	for _, row := range rows {
		if len(strings.Fields(row)) != 6 {
			t.Errorf("not a rate and five groups: %s", row)
		}
	}
}

// TestModelPlot: both figures are drawn, and the user's system is in them.
func TestModelPlot(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "strength.svg")
	prime.Must(t, "model", "--strength", "0.9", "--k", "1", "--lifetime", "20", "--plot", file)
	svg, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"rejuvenations a day", "20 years", "k = 0", "k = 1", "4 replicas, f = 1", "16 replicas, f = 5",
		"6 replicas, f = 1", "18 replicas, f = 5", "asked: f = 1",
	} {
		if !strings.Contains(string(svg), want) {
			t.Errorf("the picture does not say %q", want)
		}
	}
}

// TestModelSites: replicas are spread, and a layout is judged.
func TestModelSites(t *testing.T) {
	t.Parallel()
	r := commandtest.Decode[sitesReport](t, prime.Must(t, "model", "--sites", "4", "--json"))
	if a := r.Answer; a.N != 12 || a.K != 4 || !a.Survives || !a.ControlCentres ||
		!slices.Equal(a.Sites, []int{3, 3, 3, 3}) || !slices.Equal(a.Replicas[0], []int{1, 5, 9}) {
		t.Errorf("four sites: %+v", a)
	}
	if len(r.Table) != 9 || r.Table[8].F != 3 || len(r.Table[8].Sites) != 5 || r.Table[8].N != 22 {
		t.Errorf("the table: %+v", r.Table)
	}
	r = commandtest.Decode[sitesReport](t, prime.Must(t, "model", "--sites", "4,4,4", "--json"))
	if a := r.Answer; a.F != 1 || a.K != 4 || a.Survives || !a.Cases[4].Survives {
		t.Errorf("4+4+4: %+v", a)
	}
	r = commandtest.Decode[sitesReport](t, prime.Must(t, "model", "--sites", "4", "--k", "2", "--json"))
	if r.Answer.N != 8 || r.Answer.Survives {
		t.Errorf("k = 2: %+v", r.Answer)
	}
	text := prime.Must(t, "model", "--sites", "4,4,4")
	for _, want := range []string{"4+4+4", "do not survive", "site 3  r3 r6 r9 r12", "3+3+2+2+2"} {
		if !strings.Contains(text, want) {
			t.Errorf("4+4+4: %q is missing:\n%s", want, text)
		}
	}
}

// TestModelRefuses: what cannot be computed is refused in one line that names the flag, and what to do.
func TestModelRefuses(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--strength 1.2":              "--strength: \"1.2\" is not a probability",
		"--strength 0":                "such as 0.95 or 95%",
		"--probability 95":            "--probability: \"95\" is not a probability",
		"--lifetime=-1":               "--lifetime -1: must be",
		"--lifetime NaN":              "--lifetime NaN: must be",
		"--rejuvenations Inf":         "--rejuvenations +Inf: must be",
		"--f 30":                      "--f, --k: ",
		"--replicas 2":                "--replicas: ",
		"--replicas 7 --f 2":          "--replicas and --f, --k: specify",
		"--plot x.bmp":                "--plot: ",
		"--sites 2":                   "use at least 3",
		"--sites 0":                   "--sites 0: ",
		"--sites 99,99":               "--sites 99,99: ",
		"--sites 4,4,3 --f 1":         "or change --f",
		"--sites 9 --k 1":             "use fewer sites",
		"--sites 4 --f 20":            "--sites 4: f = 20 at 4 sites needs more than the maximum of 64 replicas",
		"--sites 4 --strength 0.5":    "combined only with",
		"--sites 4 --f 30 --k 1":      "--f, --k: ",
		"--sites 4 --plot sites.svg":  "combined only with",
		"--sites 4 --lifetime 10":     "combined only with",
		"--sites 4 --probability 0.9": "combined only with",
		"--strength .5 --probability .9 --rejuvenations 1 --f 1 --k 0 --lifetime 30": "omit the flag",
	} {
		r := prime.Run(append([]string{"model"}, strings.Fields(args)...)...)
		first, _, _ := strings.Cut(r.Err, "\n")
		if r.Code != commandline.ExitUsage || r.Out != "" || !strings.Contains(first, want) {
			t.Errorf("%s: exit %d, %s%s", args, r.Code, r.Out, r.Err)
		}
	}
	// These are good questions without an answer.
	for args, want := range map[string]string{
		"--devices --strength .9 --probability .99 --f 0":                           "use a larger --f",
		"--strength .0001 --probability .99 --rejuvenations .1":                     "no group",
		"--strength .0001 --probability .99 --rejuvenations .1 --f 1":               "less than a day",
		"--strength .0001 --probability .99 --rejuvenations .1 --f 1 --lifetime 30": "no group",
		"--probability 0.99999999999999 --f 0 --lifetime 1e6":                       "no replica strength is sufficient",
		"--devices --strength 1e-300 --probability .99 --f 1":                       "even one rejuvenation a second",
	} {
		r := prime.Run(append([]string{"model"}, strings.Fields(args)...)...)
		if r.Code != commandline.ExitFailed || r.Out != "" || !strings.Contains(r.Err, want) ||
			strings.Count(r.Err, "\n") != 1 {
			t.Errorf("%s: exit %d, %s%s", args, r.Code, r.Out, r.Err)
		}
	}
}
