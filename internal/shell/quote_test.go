package shell

import (
	"os/exec"
	"testing"
)

func TestQuote(t *testing.T) {
	for word, want := range map[string]string{
		"db.public.cpu": "db.public.cpu",
		"zone=eu-1":     "zone=eu-1",
		"":              "''",
		"=ls":           "'=ls'",
		"my table":      "'my table'",
		"it's":          `'it'\''s'`,
		`db."a.b"`:      `'db."a.b"'`,
		"a`b`$HOME":     "'a`b`$HOME'",
		"~":             "'~'",
		"a*\\\nb":       "'a*\\\nb'",
	} {
		if got := Quote(word); got != want {
			t.Errorf("Quote(%q) = %s, want %s", word, got, want)
		}
		read, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+want).Output()
		if err != nil || string(read) != "["+word+"]" {
			t.Errorf("sh reads %s as %s (%v), want [%s]", want, read, err, word)
		}
	}
}
