package admin

import (
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sys/health"
)

// measuring shows the page in frames as wide as windows of people, and says how it came out.
const measuring = `<!doctype html><meta charset="utf-8"><title>measuring</title>
<iframe src="/" width="400" height="1600"></iframe><iframe src="/" width="1280" height="900"></iframe>
<pre id="said"></pre>
<script>
window.onload = () => {
  const said = [...document.querySelectorAll("iframe")].map(frame => {
    const page = frame.contentDocument, root = page.documentElement;
    return { Width: frame.clientWidth, Needs: root.scrollWidth, Title: page.title, Scripts: page.scripts.length,
      Background: getComputedStyle(page.body).backgroundColor, Links: page.querySelectorAll("tbody a").length };
  });
  document.getElementById("said").textContent = "SAID" + JSON.stringify(said) + "DIAS";
};
</script>`

// browser finds one. CI installs it.
func browser(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a browser: make test-all runs it")
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("no browser is here: install Chromium (Debian: apt-get install chromium)")
	return ""
}

// troubled is a replica with which much is wrong, as others put it who mean no good.
func troubled(t *testing.T) prime.Status {
	t.Helper()
	s := readyStatus(t)
	s.Cluster = `plant <script>document.title = "taken"</script>`
	for i := range s.Peers {
		s.Peers[i].Address = []string{"127.0.0.1:7102", "127.0.0.1:7104",
			"replica-4.of.a-rather-long.domain.example:7106"}[i]
	}
	s.Peers[1].Connected = false
	s.Peers[1].Why = "<script>document.title = 'taken'</script>" + strings.Repeat("nospaces", 20)
	s.Connected, s.Blacklist = 2, []int{3}
	s.Troubles = []prime.Trouble{{Name: health.LogReader, Since: time.Unix(1_800_000_000, 0),
		Text: "a reader of its log: lines are lost until somebody reads again"}}
	return s
}

// TestPageInBrowser: the page fits into windows from 400 to 1280 pixels, has a dark and a light side, complains of
// nothing, and what others wrote stays text.
func TestPageInBrowser(t *testing.T) {
	t.Parallel()
	program, status := browser(t), troubled(t)
	mux := http.NewServeMux()
	mux.Handle("/", Handler(stub(func() prime.Status { return status })))
	mux.HandleFunc("/measuring", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(measuring)) })
	server := httptest.NewServer(mux)
	defer server.Close()
	colours := map[string]bool{}
	for _, scheme := range []string{"0", "1"} { // dark, light
		args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
			"--disable-component-update", "--disable-sync", "--user-data-dir=" + t.TempDir(), "--enable-logging=stderr",
			"--blink-settings=preferredColorScheme=" + scheme, "--virtual-time-budget=2000", "--dump-dom"}
		if os.Geteuid() == 0 {
			args = append(args, "--no-sandbox") // as root it does not start without
		}
		var complaints strings.Builder
		run := exec.CommandContext(t.Context(), program, append(args, server.URL+"/measuring")...)
		run.Stderr = &complaints
		out, err := run.Output()
		said := regexp.MustCompile(`SAID(.*)DIAS</pre>`).FindSubmatch(out)
		if err != nil || said == nil {
			t.Fatalf("the browser ends with %v, and shows\n%s\n%s", err, out, &complaints)
		}
		var pages []struct {
			Width, Needs, Scripts, Links int
			Title, Background            string
		}
		if err := json.Unmarshal([]byte(html.UnescapeString(string(said[1]))), &pages); err != nil {
			t.Fatal(err)
		}
		for _, p := range pages {
			if p.Needs > p.Width || p.Scripts != 0 || p.Links != 0 || !strings.HasPrefix(p.Title, "r1 of plant <script>") {
				t.Errorf("in a window of %d pixels: %+v", p.Width, p)
			}
			colours[p.Background] = true
		}
		for line := range strings.Lines(complaints.String()) {
			if strings.Contains(line, "CONSOLE") {
				t.Errorf("in the console: %s", line)
			}
		}
	}
	if len(colours) != 2 {
		t.Errorf("in the dark and in the light it has the background %v", colours)
	}
}
