// Package tokentext creates the text of a token, and finds such tokens in other texts. It knows
// nothing about the rights of a token: package auth does.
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

// Find returns the first token in a text, or "" if there is none.
func Find(text string) string { return pattern.FindString(text) }

// Hide returns a text without the random parts of its tokens.
func Hide(text string) string {
	if !strings.Contains(text, Start) {
		return text
	}
	return pattern.ReplaceAllLiteralString(text, Start+"(hidden)")
}
