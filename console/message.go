package console

import (
	"regexp"
	"strings"

	"github.com/metasrv/metasrv/internal/mention"
)

// span is a part of a message: plain text, a link, a command, or text that a user has typed.
type span struct {
	Text, Href     string
	Command, Typed bool
}

var (
	commandOrObject = regexp.MustCompile(mention.Quoted + `|` + mention.Command + `|(?i)\b(?:data)?(node|region|procedure|decision) (\d+(?:/\d+)?)\b`)

	// haltReason matches the reason of maintenance mode or of a pause, up to the last advice to
	// end it.
	haltReason = regexp.MustCompile(`(?s)^(.*)\)[.;] [\w .]+: metactl (?:maintenance off|scheduler resume)[^:…]*$`)

	// plainWord matches a first word that doesn't look like a name, such as m1 or iSCSI.
	plainWord = regexp.MustCompile(`^[a-z][a-z'-]*[.,:;]?(?: |$)`)
)

// capitalize begins a message of metasrv with a capital letter. It is not for the texts of users.
func capitalize(text string) string {
	if !plainWord.MatchString(text) || strings.HasPrefix(text, "meta") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// annotate finds the commands and the objects that a message of metasrv mentions. It skips quoted
// names and a user's reason. A reason without a known end takes the rest of the message.
func annotate(text string) []span {
	from, ofProcedure := mention.ReasonStart(text)
	if from < 0 {
		return findMentions(text)
	}
	to := len(text)
	if m := haltReason.FindStringSubmatch(text[from:]); m != nil && !ofProcedure {
		to = from + len(m[1])
	}
	spans := append(findMentions(text[:from]), span{Text: text[from:to], Typed: true})
	return append(spans, findMentions(text[to:])...)
}

func findMentions(text string) (spans []span) {
	done := 0
	for _, m := range commandOrObject.FindAllStringSubmatchIndex(text, 12) {
		from, to, found := m[2], m[3], span{Command: true}
		if m[4] >= 0 {
			from, to, found = m[0], m[1], span{Href: strings.ToLower(text[m[4]:m[5]]) + "s/" + text[m[6]:m[7]]}
		}
		if from < 0 { // a quoted name
			continue
		}
		found.Text = text[from:to]
		spans, done = append(spans, span{Text: text[done:from]}, found), to
	}
	return append(spans, span{Text: text[done:]})
}
