package topcmd

import (
	"strings"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
)

// Control sequences of ECMA-48 and xterm.
const (
	ansiEnterAltScreen = "\x1b[?1049h\x1b[?25l" // the alternate screen, without a cursor
	ansiLeaveAltScreen = "\x1b[?25h\x1b[?1049l"
	ansiCursorHome     = "\x1b[H"
	ansiClearLine      = "\x1b[K"
	ansiClearBelow     = "\x1b[J"
)

// enterAltScreen switches the terminal to the alternate screen, and returns a function that
// switches back. It does nothing for JSON or redirected output.
func enterAltScreen(env *ctl.Env) (end func(), err error) {
	if _, _, terminal := screenSize(env, topOptions{}); !terminal || env.Format == output.FormatJSON {
		return func() {}, nil
	}
	if err := env.Out.PrintRaw(ansiEnterAltScreen); err != nil {
		return nil, err
	}
	return func() { _ = env.Out.PrintRaw(ansiLeaveAltScreen) }, nil
}

// screenSize returns the terminal size. terminal is false with --once, or if the output is
// redirected.
func screenSize(env *ctl.Env, o topOptions) (width, height int, terminal bool) {
	if env.TerminalSize == nil || o.once {
		return 0, 0, false
	}
	if width, height, terminal = env.TerminalSize(); height == 0 {
		return 0, 0, false
	}
	return width, height, terminal
}

// redrawSequence returns the escape sequences and text that redraw the screen without flicker. It
// crops lines to width and height.
func redrawSequence(lines []string, width, height int) string {
	var b strings.Builder
	b.WriteString(ansiCursorHome)
	for i, line := range lines[:min(len(lines), height)] {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(cli.Truncate(line, width))
		b.WriteString(ansiClearLine)
	}
	b.WriteString(ansiClearBelow)
	return b.String()
}
