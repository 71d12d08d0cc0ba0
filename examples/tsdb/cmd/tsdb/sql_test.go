package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestSplitStatements(t *testing.T) {
	for _, c := range []struct {
		text string
		want []string
		rest string
	}{
		{"", nil, ""},
		{" ; ;", nil, ""},
		{"a; b ;c", []string{"a", "b"}, "c"},
		{"select ';'; x", []string{"select ';'"}, " x"},
		{`select 'it''s;', "\";", ` + "`;`" + `; `, []string{`select 'it''s;', "\";", ` + "`;`"}, ""},
		{"select 1 -- a; b\n; x", []string{"select 1 -- a; b"}, " x"},
		{"select 1 # a; b\n;", []string{"select 1 # a; b"}, ""},
		{"select /* ; */ 1;", []string{"select /* ; */ 1"}, ""},
		{"-- only a comment\n", nil, ""},
		{"select 'open; ", nil, "select 'open; "},
		{"-- c\ra;\r# it's\rb '\r';\r--it's\rc", []string{"-- c\na", "# it's\nb '\r'"}, "\n--it's\nc"},
		{"a --\r\n; b --\t;\r\n;", []string{"a --", "b --\t;"}, ""},
		{"/* open ;", nil, "/* open ;"},
		{"'\\", nil, "'\\"},
	} {
		got, rest := splitStatements(c.text)
		if diff := cmp.Diff(c.want, got); diff != "" || rest != c.rest {
			t.Errorf("%q: rest %q, want %q; statements:\n%s", c.text, rest, c.rest, diff)
		}
	}
}

// FuzzSplitStatements checks that the kind of line end doesn't change the statements.
func FuzzSplitStatements(f *testing.F) {
	f.Add("-- c\nselect ';\n'; # d\n/* ; */ select `a`;\n--e\nselect 2")
	f.Fuzz(func(t *testing.T, text string) {
		split := func(lineEnd string) string {
			statements, rest := splitStatements(strings.NewReplacer("\r", lineEnd, "\n", lineEnd).Replace(text))
			return strings.ReplaceAll(strings.Join(append(statements, rest), "|"), "\r", "\n")
		}
		if lf, cr := split("\n"), split("\r"); lf != cr {
			t.Errorf("with LF %q, with CR %q", lf, cr)
		}
	})
}

func TestReadScript(t *testing.T) {
	for file, want := range map[string]string{
		"ä\xff": "ä\xff", "\xef\xbb\xbfä": "ä", "\xff\xfe\xe4\x00": "ä", "\xfe\xff\x00\xe4": "ä", "#\x00": "", "\xff\xfe\x00\x00#\x00\x00\x00": "",
	} {
		if got, err := readScript(strings.NewReader(file)); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v, want %q", file, got, err, want)
		}
	}
}

func TestFirstWord(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT 1": "select", " /* x */ insert into": "insert", "-- x\n# y\nshow tables": "show", "(select 1)": "(",
		"select": "select", "": "", "select*from": "select",
	} {
		if got := firstWord(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func TestLargeDoublesHaveNoExponent(t *testing.T) {
	for f, want := range map[float64]string{5e9: "5000000000", -1767225600.5: "-1767225600.5", 1e300: "1e+300"} {
		got := new(string)
		if err := (textScanner{&got}).Scan(f); err != nil || *got != want {
			t.Errorf("%v is printed as %s, %v; want %s", f, *got, err, want)
		}
	}
}

func TestDrawTable(t *testing.T) {
	want := `+---+------+
| a | bü   |
+---+------+
| 1 | x    |
|   | y    |
| 2 | NULL |
+---+------+
2 rows
`
	if got := drawTable([][]string{{"a", "bü"}, {"1", "x\ny"}, {"2", "NULL"}}); got != want {
		t.Errorf("got\n%s", got)
	}
}

// TestEscapeControls checks that characters that a terminal would interpret are escaped.
func TestEscapeControls(t *testing.T) {
	for text, want := range map[string]string{
		"Größe 中文 👩‍👩‍👧\nb": "Größe 中文 👩‍👩‍👧\nb", "\x1b[2J\ta\u202eb": `\x1b[2J\ta\u202eb`, "\u009b1m\r": `\u009b1m\r`, "": "",
	} {
		if got := escapeControls(text); got != want {
			t.Errorf("%+q is shown as %s, want %s", text, got, want)
		}
	}
}

// TestSQLCommandLine checks errors of tsdb sql. The error must name the problem, and an invalid
// command line has exit code 2.
func TestSQLCommandLine(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"unknown format": {[]string{"-o", "xml"}, 2, "--output"},
		"no server":      {[]string{"--addr", "127.0.0.1:1", "-e", "SELECT 1"}, 1, "127.0.0.1:1"},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			code := run(t.Context(), append([]string{"sql"}, c.args...), io.Discard, &stderr)
			if code != c.code || !strings.Contains(stderr.String(), c.want) {
				t.Errorf("exit code %d, %q; want %d and %q", code, stderr.String(), c.code, c.want)
			}
		})
	}
}

// TestFrontendCommandLine checks invalid command lines of tsdb frontend. The error must name the
// problem, and the exit code is 2.
func TestFrontendCommandLine(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"node id 0": {[]string{"--node-id", "0"},
			"--node-id: is 0; give each node a number of its own, for example 101"},
		// The default node id is valid, so the error is about the next flag.
		"default node id":    {[]string{"--metasrv", ""}, "--metasrv"},
		"MySQL off loopback": {[]string{"--node-id", "1", "--mysql-listen", "0.0.0.0:4002"}, "--mysql-listen"},
		"HTTP off loopback":  {[]string{"--node-id", "1", "--http-listen", "0.0.0.0:4000"}, "--insecure"},
		"no address":         {[]string{"--node-id", "1", "--http-listen", "x"}, "--http-listen"},
	} {
		t.Run(name, func(t *testing.T) {
			var stderr bytes.Buffer
			code := run(t.Context(), append([]string{"frontend"}, c.args...), io.Discard, &stderr)
			if code != 2 || !strings.Contains(stderr.String(), c.want) {
				t.Errorf("exit code %d, %q; want 2 and %q", code, stderr.String(), c.want)
			}
		})
	}
}

// TestInteract checks the words exit, quit and help at the prompt. They need no ';'. Within an
// unfinished statement, they are part of the statement.
func TestInteract(t *testing.T) {
	for _, c := range []struct {
		pending, line, rest string
		leave               bool
		says                string
	}{
		{"", "exit", "", true, ""},
		{"", " QUIT ; ", "", true, ""},
		{"", "help", "", false, promptHelp},
		{"", "help;", "", false, promptHelp},
		{"", "select", "select\n", false, ""},
		{"select\n", "exit", "select\nexit\n", false, ""},
	} {
		var out bytes.Buffer
		rest, leave := (&sqlCommand{out: &out, err: io.Discard}).handleLine(t.Context(), nil, c.pending, c.line)
		if rest != c.rest || leave != c.leave || out.String() != c.says {
			t.Errorf("%q behind %q: rest %q, leave %t, says %q", c.line, c.pending, rest, leave, out.String())
		}
	}
	var out bytes.Buffer
	if err := (&sqlCommand{addr: "a:1", out: &out}).runPrompt(t.Context(), nil, strings.NewReader("exit\n")); err != nil ||
		!strings.Contains(out.String(), "exit leaves") {
		t.Errorf("%v, %q", err, out.String())
	}
}

func TestCountRows(t *testing.T) {
	for n, want := range map[int]string{0: "0 rows", 1: "1 row", 2: "2 rows"} {
		if got := formatRowCount(n); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
