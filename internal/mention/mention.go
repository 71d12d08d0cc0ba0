// Package mention finds the nodes that a message of metasrv mentions, and adds their names. It
// knows the parts of a message that must stay unchanged: commands, quotes and a user's reason.
package mention

import "regexp"

const (
	// Quoted is a pattern for a name or a value in the quotes of Go or of a shell.
	Quoted = `"(?:\\.|[^"\\])*"|\B(?:'[^']*'|\\')+`
	// Command is a pattern for a suggested command, with the colon before it and the punctuation
	// after it. Its only group is the command.
	Command = `: ((?:metactl |systemctl |kubectl |metasrv (?:recover|restore|rebuild))(?:` + Quoted + `|.)*?)(?:[.,;] |\.?$)`
)

// Members of all releases put a user's reason into their messages in parentheses, without escaping.
var beforeReason = regexp.MustCompile(`(?:mode is on since [^(]*UTC|scheduler is paused(?: until [^(]*UTC)?|(by procedure \d+)) \(`)

// ReasonStart returns the offset of a user's reason in a message, or -1. ofProcedure is false for
// the reason of maintenance mode or of a pause.
func ReasonStart(message string) (offset int, ofProcedure bool) {
	m := beforeReason.FindStringSubmatchIndex(message)
	if m == nil {
		return -1, false
	}
	return m[1], m[2] >= 0
}
