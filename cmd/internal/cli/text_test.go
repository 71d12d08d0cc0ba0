package cli

import "testing"

func TestPlain(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "",
		"cpu usage":                     "cpu usage",
		`say "hi" \`:                    `say "hi" \`,
		"Größe in °C, 90 % – höchstens": "Größe in °C, 90 % – höchstens",
		"中文　注释":                         "中文　注释", // with an ideographic space
		"👍🏽 👩‍👩‍👧 ❤️":                   "👍🏽 👩‍👩‍👧 ❤️",
		"شماره\u200cها":                 "شماره\u200cها", // with a zero-width non-joiner
		"a\nb":                          `"a\nb"`,
		"a\tb\r":                        `"a\tb\r"`,
		"\x1b[2J\x1b]0;gone\a":          `"\x1b[2J\x1b]0;gone\a"`,
		"\u009b31mred":                  `"\u009b31mred"`,
		"user\u202egnp.exe":             `"user\u202egnp.exe"`,
		"a\u2066b\u2069\u200e\u061c":    `"a\u2066b\u2069\u200e\u061c"`,
		"two\u2028lines":                `"two\u2028lines"`,
		"Größe\n\"C:\\\"":               `"Größe\n\"C:\\\""`,
		"\xff\xfe":                      `"\xff\xfe"`,
		"\xefa\ufffd":                   "\"\\xefa\ufffd\"",
		"\ufeffmark":                    `"\ufeffmark"`,
		"\x7f":                          `"\x7f"`,
	} {
		if got := Sanitize(text); got != want {
			t.Errorf("%+q is shown as %s, want %s", text, got, want)
		}
	}
}

func TestWidth(t *testing.T) {
	for text, want := range map[string]int{"": 0, "cpu": 3, "Größe": 5, "中文": 4, "e\u0301": 1, "👍": 2, "a\u200db": 2} {
		if got := DisplayWidth(text); got != want {
			t.Errorf("%q takes %d columns, want %d", text, got, want)
		}
	}
}

func TestCut(t *testing.T) {
	for line, want := range map[string]string{"": "", "abc": "abc", "abcdef": "abcd", "äöüß!": "äöüß", "a中文字": "a中", "中文字": "中文"} {
		if got := Truncate(line, 4); got != want {
			t.Errorf("%q is cut to %q, want %q", line, got, want)
		}
	}
}
