package consoletest

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

var (
	screenshotDir = flag.String("screenshots", "", "folder for pictures of all pages")
	history       = flag.Duration("history", 13*time.Minute, "time of load before the pictures")
)

// TestScreenshots is run by "make screenshots".
func TestScreenshots(t *testing.T) {
	suite.E2E(t)
	if *screenshotDir == "" {
		t.Skip("needs -screenshots")
	}
	b := startBrowser(t)
	c := startDatabase(t, 120, "eu-1a", "eu-1a", "eu-1b", "eu-1b", "eu-1c", "eu-1c")
	// Nothing moves in a nearly idle cluster, and one client doesn't load it more.
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for range 5 {
		clients.Go(func() { local.RunSampleLoad(t.Context(), c.db, 120) })
	}
	defer b.open("about:blank")
	root := "http://" + c.Members[0].HTTP + "/ui/"
	t.Logf("recording load for %s at %s", *history, root)
	time.Sleep(*history / 4)
	c.avoidZone("eu-1c", clienttest.TableName("requests"))
	time.Sleep(*history / 2)
	c.metactl("region", "migrate", "1025/0", "--reason", "make space for a new table")
	time.Sleep(*history / 4)
	for _, screen := range []struct {
		name, theme string
		width       int64
	}{{"light", "light", 1360}, {"dark", "dark", 1360}, {"phone", "light", 390}} {
		b.emulate(screen.width, screen.theme)
		for _, path := range pages {
			b.open(root + path)
			name := regexp.MustCompile(`\W+`).ReplaceAllString(cmp.Or(path, "overview"), "-") + "-" + screen.name + ".png"
			check(t, os.WriteFile(filepath.Join(*screenshotDir, name), run(b, chromedp.FullScreenshot(100)), 0o644))
		}
	}
}
