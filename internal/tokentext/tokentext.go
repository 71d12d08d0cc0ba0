// Package tokentext creates the text of a token, and finds such tokens in files and other texts. It
// knows nothing about the rights of a token: package auth does.
package tokentext

import (
	"crypto/rand"
	"regexp"
	"strings"
)

// Start begins each token, so that tools which search files for secrets can find it.
const Start = "metasrv_"

// pattern matches the results of New.
var pattern = regexp.MustCompile(Start + `[A-Z2-7]{26,}`)

// New returns a token with at least 128 random bits.
func New() string { return Start + rand.Text() }

// FromFile returns the token in the content of a file. It removes white space, and the byte order
// mark that editors on Windows write.
func FromFile(content []byte) string {
	return strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
}

// Find returns the first token in a text, or "" if there is none.
func Find(text string) string { return pattern.FindString(text) }

// Hide returns a text without the random parts of its tokens.
func Hide(text string) string {
	if !strings.Contains(text, Start) {
		return text
	}
	return pattern.ReplaceAllLiteralString(text, Start+"(hidden)")
}
