package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// kubernetesServiceVariable matches the variables that Kubernetes sets in each container for each
// Service of its namespace. A Service called metasrv causes METASRV_SERVICE_HOST and
// METASRV_PORT_3002_TCP.
var kubernetesServiceVariable = regexp.MustCompile(
	`^\w+(_SERVICE_HOST|_SERVICE_PORT(_\w+)?|_PORT_\d+_(TCP|UDP|SCTP)_(PROTO|PORT|ADDR))=|^\w+_PORT(_\d+_(TCP|UDP|SCTP))?=\w+://`)

// UnknownVariable is an environment variable that has the prefix of a program, but that the program
// doesn't read.
type UnknownVariable struct {
	Name string
	// Suggestion is the variable that the person probably meant, or "" if there is no similar one.
	Suggestion string
}

// String returns the text of a warning.
func (v UnknownVariable) String() string {
	if v.Suggestion == "" {
		return v.Name + " has no effect"
	}
	return fmt.Sprintf("%s has no effect; did you mean %s?", v.Name, v.Suggestion)
}

// UnknownVariables returns the variables that begin with the prefix of a program, but that the
// program doesn't know. environ is a list of NAME=value. Empty variables count as not set.
func UnknownVariables(environ []string, prefix string, known []string) []UnknownVariable {
	var names []string
	for _, name := range known {
		names = append(names, strings.TrimPrefix(name, prefix))
	}
	var unknown []UnknownVariable
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		ours := len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
		if !ours || value == "" || slices.Contains(known, name) || kubernetesServiceVariable.MatchString(variable) {
			continue
		}
		v := UnknownVariable{Name: name}
		if meant := Nearest(name[len(prefix):], names); meant != "" {
			v.Suggestion = prefix + meant
		}
		unknown = append(unknown, v)
	}
	return unknown
}
