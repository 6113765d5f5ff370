package defs

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

func parse(text string) File { return Parse("def.h", "#define NUM_F 1\n"+text) }

func (f File) messages() string {
	return strings.Join(slices.Concat(f.Applied, f.Warnings, f.Problems), "\n")
}

func TestNoSettingIsIgnored(t *testing.T) {
	reference, err := os.ReadFile("../../../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	keys := regexp.MustCompile(`(limits|network|timing|suspect|queues)\.\w+`)
	for name, s := range settings {
		for _, value := range s.defaults {
			if got := parse("#define " + name + " " + value).messages(); got != "" {
				t.Errorf("default of %s: %s", name, got)
			}
		}
		for _, value := range []string{"12345", "(A + 1)", ""} {
			f := parse("#define " + name + " " + value)
			if got := f.messages(); f.K == nil && !strings.Contains(got, name) ||
				s.handling == named && !strings.Contains(got, s.advice) {
				t.Errorf("%s %s: got %q", name, value, got)
			}
		}
		for _, key := range keys.FindAllString(s.advice, -1) {
			if !strings.Contains(string(reference), "| `"+key+"` |") {
				t.Errorf("%s: there is no setting %s", name, key)
			}
		}
	}
}

var samples = map[string]string{
	"#ifndef PRIME_DEF_H\n#define PRIME_DEF_H\n#endif":                     "",
	"#define MIN_RTT (8e-3f) // \"\n#define MAX_PO_IN_FLIGHT \\\r\n 0x14u": "",
	"#define NUM_SERVERS (3 * NUM_F+2 * NUM_K+1)":                          "",
	"#define MAX_PO_IN_FLIGHT 020":                                         "16 is not applied: set limits.in_flight",
	"#define MIN_RTT 0.008\n#define MIN_RTT 1":                             "suspect.floor",
	"#define DELAY_ATTACK 0\n#define DELAY_ATTACK 1":                       "cannot evaluate DELAY_ATTACK",
	"#define DELAY_TARGET -1":                                              "cannot evaluate DELAY_TARGET",
	"#define DELAY_TARGET NaN":                                             "cannot evaluate DELAY_TARGET",
	"#if 0\n#define DELAY_ATTACK 1\n#endif":                                "cannot evaluate DELAY_ATTACK",
	"#define RECON_ATTACK 1\n#undef RECON_ATTACK":                          "cannot evaluate RECON_ATTACK",
	"#include \"site.h\"":                                                  "is not evaluated",
	"#define SITE 3":                                                       "SITE is not applied",
	"#define RECONF 1":                                                     "configuration manager",
	"#define NUM_SM 4":                                                     "Spire's file",
	"#define GC_LAG 1":                                                     "Prime 3.0",
	"#define NUM_SERVER_SLOTS 7":                                           "Confidential Spire 2.0",
}

func TestMessages(t *testing.T) {
	for text, want := range samples {
		f := parse(text)
		got := f.messages() + strings.Join(f.Variants, "\n")
		if !strings.Contains(got, want) || want == "" && got != "" || f.DelayAttack || f.ReconAttack {
			t.Errorf("%q: got %+v, want %q and no attack", text, f, want)
		}
	}
}

func TestApplied(t *testing.T) {
	f := parse(`#define REPLICA_IPC_PATH "/run//a b" /* "x" */
		#define CLIENT_IPC_PATH "c"
		#define DELAY_ATTACK 1
		#define DELAY_TARGET .035
		#define RECON_ATTACK (1)`)
	if f.ReplicaPath != "/run//a b" || f.ClientPath != "c" || !f.DelayAttack || !f.ReconAttack ||
		f.DelayTarget != 35*time.Millisecond || len(f.Applied) != 5 {
		t.Errorf("got %+v", f)
	}
}

func FuzzParse(f *testing.F) {
	for text := range samples {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if d := Parse("def.h", text); d.F == nil && len(d.Problems) == 0 || d.DelayTarget < 0 {
			t.Errorf("got %+v", d)
		}
	})
}

func TestSavedFile(t *testing.T) {
	const text = "/* a “plant”\n # of two lines */\n#define NUM_F 1\n#define NUM_K 1\n" +
		"#define CLIENT_IPC_PATH \"/run/c\"\n"
	textfiletest.Saved(t, "def.h", text, func(data []byte) (File, error) {
		f := Parse("def.h", string(textfile.Text(data)))
		if len(f.Problems) > 0 {
			return f, errors.New(f.Problems[0])
		}
		return f, nil
	})
}
