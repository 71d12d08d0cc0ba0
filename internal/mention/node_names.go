package mention

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv"
)

// maxNameRunes limits a name in a message. The name of a host or a pod usually has at most 63.
const maxNameRunes = 63

const (
	plainName = `[\pL\pN_.-]+`
	// listedID also matches a count, as in "1, 2 and 5 more", and the start of an address.
	listedID = `\d+(?: more\b|[.:/-]?\w)?(?: \((?:` + plainName + `|` + Quoted + `)\))?`
)

var (
	isPlainName = regexp.MustCompile(`^` + plainName + `$`).MatchString
	// nodeMention has the ids of nodes in its second group. A match without that group is a part of
	// the message that must stay unchanged.
	nodeMention = regexp.MustCompile(Quoted + `|“[^”]*”|` + Command + `|--node\b|\b(?i:(?:data)?node|frontend)` +
		`( ` + listedID + `|s ` + listedID + `(?:, ` + listedID + `)*(?: and ` + listedID + `)?|s \[[\d ]+\])`)
	idInMention = regexp.MustCompile(listedID)
)

// NodeName returns the name in the labels of a node as messages show it, or "". It shortens a long
// name. It quotes a name that could pass for a part of the message, or that has control characters.
func NodeName(labels map[string]string) string {
	name := labels[metasrv.NodeNameLabel]
	if runes := []rune(name); len(runes) > maxNameRunes {
		name = string(runes[:maxNameRunes]) + "…"
	}
	if name == "" || isPlainName(name) {
		return name
	}
	return strconv.Quote(name)
}

// NodeID returns a text such as "7 (db-2)". name is a result of NodeName, and may be empty.
func NodeID(id uint64, name string) string {
	text := strconv.FormatUint(id, 10)
	if name == "" {
		return text
	}
	return text + " (" + name + ")"
}

// NodeNames returns the NodeName of a node, or "" if it is unknown. A nil NodeNames knows no name.
type NodeNames func(id uint64) string

// AddTo returns message with the name of each mentioned node after its id, as in "node 7 (db-2)" or
// "datanodes 7 (db-2) and 8 (db-3)". It looks up only the ids that have no name yet.
func (names NodeNames) AddTo(message string) string {
	if names == nil || !strings.ContainsAny(message, "0123456789") {
		return message
	}
	end, _ := ReasonStart(message)
	if end < 0 {
		end = len(message)
	}
	var named strings.Builder
	done := 0
	for _, m := range nodeMention.FindAllStringSubmatchIndex(message[:end], -1) {
		from, to := m[4], m[5]
		if from < 0 {
			continue
		}
		named.WriteString(message[done:from])
		named.WriteString(idInMention.ReplaceAllStringFunc(message[from:to], names.addToID))
		done = to
	}
	return named.String() + message[done:]
}

// addToID takes a match of listedID, and adds the name if the match is only an id.
func (names NodeNames) addToID(text string) string {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return text
	}
	if name := names(id); name != "" {
		return NodeID(id, name)
	}
	return text
}
