package consoletest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/metasrv/metasrv/internal/devtools/testwait"
)

// waitLimit is generous: only a failing test waits so long.
const waitLimit = 2 * time.Minute

var eventually = testwait.Poller{Timeout: waitLimit, Interval: 100 * time.Millisecond}.Until

// browser is a tab in Chromium. Each error or warning in its log fails the test.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	found, err := exec.Command("../../../.ci/chromium").Output()
	if err != nil {
		t.Skip("Chromium is not installed")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(strings.TrimSpace(string(found))), chromedp.DisableGPU,
		chromedp.WindowSize(1360, 900), chromedp.WSURLReadTimeout(waitLimit), chromedp.Flag("no-sandbox", os.Geteuid() == 0),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		// The console must need no other host.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"))
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, closeTab := chromedp.NewContext(ctx)
	var logging sync.WaitGroup
	t.Cleanup(func() {
		closeTab()
		stop()
		logging.Wait()
	})
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	messages := chromedp.Console(ctx)
	logging.Go(func() {
		for m, err := range messages {
			if err == nil && (m.IsException() || m.Type == "error" || m.Type == "warning") {
				t.Errorf("the browser logs: %v (%s)", m, m.URL)
			}
		}
	})
	return &browser{t, ctx}
}

func run[T any](b *browser, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, waitLimit)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

func (b *browser) open(url string) {
	b.t.Helper()
	run(b, chromedp.Navigate(url))
}

// await waits until a JavaScript expression is true. It survives navigations.
func (b *browser) await(expression string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, 2*waitLimit)
	defer cancel()
	holds := false
	defer func() {
		if !holds {
			text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("location + '\\n' + document.body.innerText"))
			b.t.Log(text)
		}
	}()
	eventually(b.t, expression, func() bool {
		holds, _ = chromedp.Run(ctx, chromedp.Evaluate[bool]("document.readyState == 'complete' && !!("+expression+")"))
		return holds
	})
}

// element returns an expression for the first match of a selector that contains text.
func element(selector, text string) string {
	return fmt.Sprintf("[...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q))", selector, text)
}

func (b *browser) see(selector, text string) {
	b.t.Helper()
	b.await(element(selector, text))
}

// click waits for a link or a button, clicks it, and waits for the next page. It uses no screen
// position, because a refresh may move the element.
func (b *browser) click(selector, text string) {
	b.t.Helper()
	b.await("(e => e?.checkVisibility() && setTimeout(() => e.click()) && (window.left = true))(" + element(selector, text) + ")")
	b.await("!window.left")
}

func (b *browser) fill(selector, text string) {
	b.t.Helper()
	run(b, chromedp.Evaluate[bool](fmt.Sprintf("document.querySelector(%q).focus(), true", selector)))
	run(b, chromedp.KeyEvent(text))
}

// confirm checks the effect and the command of an action, and runs it.
func (b *browser) confirm(effect, command string) {
	b.t.Helper()
	b.see("#effect", effect)
	b.see("pre", command)
	b.click("#confirm", "")
}

// emulate sets the width of the screen, and the theme of the system.
func (b *browser) emulate(width int64, theme string) {
	b.t.Helper()
	run(b, chromedp.EmulateViewport(width, 700))
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features}); err != nil {
		b.t.Fatal(err)
	}
}
