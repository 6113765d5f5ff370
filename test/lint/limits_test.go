package lint

import (
	"errors"
	"flag"
	"fmt"
	"go/constant"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var rewrite = flag.Bool("rewrite", false, "write the values in docs/internals/limits.md")

// limitName matches a name in the column of limits, and the value that follows it.
var limitName = regexp.MustCompile("`([^`]+)`" + `(?: \((\d[\d,.]*(?: [A-Za-z/]+)?)\))?`)

// limitGroups are the settings that limit something, or groups of them.
var limitGroups = []string{"limits.", "queues.", "network.budget_bytes", "network.handshake", "network.client_", "crypto.cache",
	"storage.max_bytes"}

// TestLimitsDocument: every setting and constant in the table of docs/internals/limits.md exists and is followed by
// its value, and every setting that is a limit is in the table.
func TestLimitsDocument(t *testing.T) {
	if !*rewrite { // other tests read the page
		t.Parallel()
	}
	const file = "docs/internals/limits.md"
	pages := files(t, file, "docs/reference/configuration.md")
	page, settings := string(pages[file]), settingDefaults(string(pages["docs/reference/configuration.md"]))
	declared := projectConstants(t)
	seen := map[string]bool{}
	rows := 0
	for _, row := range limitRows(t, page) {
		rows++
		if row[1] == "" || row[2] == "" || row[3] == "" {
			t.Errorf("%s: somebody makes it grow, to a limit, and something happens there", row[0])
		}
		want := limitName.ReplaceAllStringFunc(row[2], func(text string) string {
			m := limitName.FindStringSubmatch(text)
			seen[m[1]] = true
			value, isSetting := settings[m[1]]
			if !isSetting {
				var err error
				if value, err = constantText(declared, m[1], m[2]); err != nil {
					t.Errorf("%s: %s is no setting, and %v", row[0], m[1], err)
					return text
				}
			}
			return strings.TrimSuffix("`"+m[1]+"` ("+value+")", " ()")
		})
		if *rewrite {
			page = strings.Replace(page, row[1]+" | "+row[2]+" |", row[1]+" | "+want+" |", 1)
		} else if want != row[2] {
			t.Errorf("%s: the limit is %s; run go test ./test/lint -run LimitsDocument -rewrite", row[0], want)
		}
	}
	if *rewrite {
		if err := os.WriteFile("../../"+file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if rows < 50 {
		t.Errorf("only %d limits are found: is this the table?", rows)
	}
	for s := range settings {
		limits := slices.ContainsFunc(limitGroups, func(group string) bool { return strings.HasPrefix(s, group) })
		if limits && !seen[s] {
			t.Errorf("%s limits something, and is not in the table", s)
		}
	}
}

// names are the first groups of all matches.
func names(pattern, text string) (list []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

// limitRows are the cells of the table of limits.
func limitRows(t *testing.T, page string) (rows [][]string) {
	t.Helper()
	page, _, _ = strings.Cut(page, "\n## Costs of requests\n")
	for _, line := range strings.Split(page, "\n") {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| what ") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "| "), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) != 4 {
			t.Errorf("%s: %d cells", line, len(cells))
			continue
		}
		rows = append(rows, cells)
	}
	return rows
}

// settingDefaults returns the numeric defaults of the preset lan, from the generated configuration page. Other
// defaults are empty. So is 0, which selects a derived value or no limit.
func settingDefaults(page string) map[string]string {
	defaults := map[string]string{}
	row := regexp.MustCompile("(?m)^\\| `([a-z_]+\\.[a-z_]+)` \\| ([^|]+) \\|")
	number := regexp.MustCompile(`^([\d.]+)([A-Za-z]*)$`)
	for _, m := range row.FindAllStringSubmatch(page, -1) {
		defaults[m[1]] = ""
		presets := strings.Split(m[2], ", ") // one value, or those of local, lan and wan
		if v := number.FindStringSubmatch(strings.Trim(presets[len(presets)/2], "`\"")); v != nil && v[1] != "0" {
			defaults[m[1]] = strings.TrimSpace(withCommas(v[1]) + " " + v[2])
		}
	}
	return defaults
}

type limitUnit struct {
	size int64
	name string
}

// constantText formats a constant exactly, in the largest unit that divides it. The type does not tell a size from a
// count, so an integer is a size or a byte rate if its previous text was.
func constantText(declared *constants, name, previous string) (string, error) {
	k, err := declared.lookup(name)
	if err != nil {
		return "", err
	}
	value, exact := constant.Int64Val(constant.ToInt(k.Val()))
	if !exact {
		return "", errors.New("its value is not a known integer; see standardConstants")
	}
	var units []limitUnit
	_, per, isSize := strings.Cut(previous, "B")
	if k.Type().String() == "time.Duration" {
		units = []limitUnit{{int64(time.Minute), "min"}, {int64(time.Second), "s"}, {1e6, "ms"}, {1e3, "us"}, {1, "ns"}}
	} else if isSize {
		units = []limitUnit{{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}, {1, "B"}}
	}
	for _, u := range units {
		if value%u.size == 0 {
			return withCommas(fmt.Sprint(value/u.size)) + " " + u.name + per, nil
		}
	}
	return withCommas(fmt.Sprint(value)), nil
}

// withCommas groups the digits of an integer in threes.
func withCommas(number string) string {
	if len(number) <= 3 || strings.Contains(number, ".") {
		return number
	}
	return withCommas(number[:len(number)-3]) + "," + number[len(number)-3:]
}
