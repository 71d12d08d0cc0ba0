// Package shell quotes the names in commands that are suggested to an operator, so that such a
// command can be pasted into a POSIX shell.
package shell

import "strings"

// plain holds the characters that mean nothing to a shell inside an argument.
const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.,:/@%+="

// Quote returns text that a shell reads as the single argument word. A word that needs no quotes
// is returned as it is.
func Quote(word string) string {
	// zsh expands a word that starts with an equals sign.
	if word != "" && word[0] != '=' && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
