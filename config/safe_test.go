package config

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestEverySettingHasASafeRange fails when a field of Node has no setting, or a setting has no verdict.
func TestEverySettingHasASafeRange(t *testing.T) {
	t.Parallel()
	var settings, rows []string
	for _, s := range nodeSettings {
		settings = append(settings, s.path())
	}
	for _, row := range safeRanges {
		rows = append(rows, row.setting)
		if row.reason == "" {
			t.Errorf("%s has no reason", row.setting)
		}
	}
	slices.Sort(settings)
	slices.Sort(rows)
	if !slices.Equal(settings, rows) {
		t.Errorf("safeRanges needs one row for each setting:\nsettings %v\nrows     %v", settings, rows)
	}
	if fields := countFields(reflect.TypeFor[Node]()); fields != len(settings) {
		t.Errorf("Node has %d fields, and nodeSettings %d rows", fields, len(settings))
	}
}

func countFields(t reflect.Type) int {
	if t.Kind() != reflect.Struct {
		return 1
	}
	count := 0
	for i := range t.NumField() {
		count += countFields(t.Field(i).Type)
	}
	return count
}

func TestPresetsAreSafe(t *testing.T) {
	t.Parallel()
	for _, p := range Presets() {
		n, _ := p.Node()
		if safe, problems := n.Safe(); safe != n || len(problems) > 0 {
			t.Errorf("%s: %v", p, problems)
		}
	}
}

// TestSafeValues checks the value in use, and that exactly the replaced settings are reported.
func TestSafeValues(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		given string
		want  map[string]any
	}{
		{"[suspect]\nping = '0s'", map[string]any{"suspect.ping": "100ms"}},
		{"preset = 'wan'\n[suspect]\nping = '0s'\noverdue = '0s'",
			map[string]any{"suspect.ping": "500ms", "suspect.overdue": "500ms"}},
		// With ping 0, release 3 did not compare these settings with each other.
		{"[suspect]\nping = '0s'\ndelta = '1ms'\ncheck = '1s'\nwindow = '100ms'\nmax_stall = '1h'", map[string]any{
			"suspect.ping": "100ms", "suspect.check": "100ms", "suspect.delta": "103ms", "suspect.window": "2s",
			"suspect.max_stall": "2s"}},
		{"[suspect]\nk_lat = 100\nfloor = '1m'\ndelta = '1m'",
			map[string]any{"suspect.k_lat": 10.0, "suspect.floor": "500ms", "suspect.delta": "5s"}},
		{"[suspect]\nfloor = '2s'\ndelta = '5s'\n[timing]\nack = '0s'\nsummary = '1s'", map[string]any{}},
		{"[timing]\nack = '1m'\nretransmit = '1h'\nfetch = '1ms'",
			map[string]any{"timing.ack": "1s", "timing.retransmit": "5s", "timing.fetch": "10ms"}},
		{"[network]\nrate_bits = 64000\nbudget_bytes = '64KiB'",
			map[string]any{"network.rate_bits": int64(256_000), "network.budget_bytes": "1MiB"}},
		{"[network]\nclient_handshake = 1\n[queues]\nhistory_bytes = '1MiB'",
			map[string]any{"network.client_handshake": 64, "queues.history_bytes": "16MiB"}},
	} {
		n, err := ParseNode(NodeFile, []byte("id = 1\n"+c.given))
		if err != nil {
			t.Fatal(err)
		}
		safe, problems := n.Safe()
		want := n.Settings()
		for name, v := range c.want {
			want[name] = v
			if !slices.ContainsFunc(problems, func(p *Problem) bool { return p.Field == name }) {
				t.Errorf("%q: %s is not reported", c.given, name)
			}
		}
		if got := safe.Settings(); !reflect.DeepEqual(got, want) || len(problems) != len(c.want) {
			t.Errorf("%q: got %v, want %v; reported %v", c.given, got, want, problems)
		}
	}
}

// TestSafeSettingsAreValidAndFinal: a replica validates its settings in every epoch, and several layers call Safe.
func TestSafeSettingsAreValidAndFinal(t *testing.T) {
	t.Parallel()
	extremes := Extremes()
	rapid.Check(t, func(t *rapid.T) {
		n, _ := rapid.SampledFrom(Presets()).Draw(t, "preset").Node()
		n.ID = 1
		for _, i := range rapid.SliceOfN(rapid.IntRange(0, len(extremes)-1), 1, 30).Draw(t, "extremes") {
			extremes[i].Set(&n)
		}
		if n.Validate() != nil {
			t.Skip()
		}
		safe, _ := n.Safe()
		if again, problems := safe.Safe(); again != safe || len(problems) > 0 || safe.Validate() != nil {
			t.Fatalf("%+v became %+v: %v, %v", n, safe, problems, safe.Validate())
		}
		s := safe.Suspect
		if limit := time.Duration(s.KLat*float64(s.Floor)) + s.Delta; s.Ping == 0 || limit > 10*time.Second {
			t.Fatalf("a leader may take %v, with %+v", limit, s)
		}
	})
}

// TestUnsafeValueLoadsAndIsReported: the replica starts, and Check names file, line and the value in use.
func TestUnsafeValueLoadsAndIsReported(t *testing.T) {
	t.Parallel()
	cluster := create(t, 1, 0)
	dir := filepath.Join(cluster, "r4")
	edit(t, filepath.Join(dir, NodeFile), `#ping = "200ms"`, `ping = "0s"`)
	if cfg, err := Load(dir); err != nil || cfg.Validate() != nil {
		t.Fatalf("Load: %v, Validate: %v", err, cfg.Validate())
	}
	for _, checked := range []string{dir, cluster} {
		problems := Problems(Check(checked))
		if len(problems) != 1 {
			t.Fatalf("%s: %v", checked, problems)
		}
		if p := problems[0]; p.File != filepath.Join(dir, NodeFile) || p.Line == 0 || p.Field != "suspect.ping" ||
			!strings.HasPrefix(p.What, `"0s" is unsafe, and the replica uses "200ms": `) ||
			p.Remedy != "write a value in the safe range, 100ms to 1s" {
			t.Errorf("%s: %v", checked, p)
		}
	}
}

// TestOverdueIsNotReportedUnderRules1: the setting has no effect there, but the value is safe for a later epoch.
func TestOverdueIsNotReportedUnderRules1(t *testing.T) {
	t.Parallel()
	for rules, want := range map[int]int{0: 0, ReleaseRules: 0, ReleaseRules + 1: 1} {
		c := Config{Cluster: Cluster{Rules: rules}, Node: LAN()}
		c.Node.Suspect.Overdue = 0
		if safe, problems := c.Safe(); len(problems) != want || safe.Node != LAN() {
			t.Errorf("rules %d: %v, %+v", rules, problems, safe.Node.Suspect)
		}
	}
}

func TestDifferentApplicationsAreReported(t *testing.T) {
	t.Parallel()
	cluster := create(t, 1, 0)
	file := func(replica string) string { return filepath.Join(cluster, replica, NodeFile) }
	edit(t, file("r1"), `#kind = "echo"`, `kind = "socket"`)
	edit(t, file("r2"), `#kind = "echo"`, `kind = "store"`)
	edit(t, file("r3"), `#kind = "echo"`, `kind = "store"`)
	edit(t, file("r3"), `#store_bytes = "64MiB"`, `store_bytes = "4KiB"`)
	problems := Problems(Check(cluster))
	if len(problems) != 2 || problems[0].File != file("r3") || problems[0].Field != "app.store_bytes" ||
		problems[1].File != file("r4") || !strings.Contains(problems[1].What, `"echo" differs from "store" at r2`) {
		t.Errorf("%v", problems)
	}
}
