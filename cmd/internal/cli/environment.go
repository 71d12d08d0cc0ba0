package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// kubernetesServiceVariable matches the service discovery variables that Kubernetes injects into
// containers. Examples for a Service named metasrv are METASRV_SERVICE_HOST and
// METASRV_PORT_3002_TCP.
var kubernetesServiceVariable = regexp.MustCompile(
	`^\w+(_SERVICE_HOST|_SERVICE_PORT(_\w+)?|_PORT_\d+_(TCP|UDP|SCTP)_(PROTO|PORT|ADDR))=|^\w+_PORT(_\d+_(TCP|UDP|SCTP))?=\w+://`)

// UnknownEnvVar is an unrecognized environment variable with the program's prefix, such as
// METASRV_.
type UnknownEnvVar struct {
	Name string
	// Suggestion is the most similar known variable, or "" if none is similar.
	Suggestion string
}

// String returns the text of a warning.
func (v UnknownEnvVar) String() string {
	if v.Suggestion == "" {
		return v.Name + " has no effect"
	}
	return fmt.Sprintf("%s has no effect; did you mean %s?", v.Name, v.Suggestion)
}

// UnknownEnvVars returns the variables in environ that start with prefix and are not in known.
// environ has the format of os.Environ. Empty variables are ignored.
func UnknownEnvVars(environ []string, prefix string, known []string) []UnknownEnvVar {
	var names []string
	for _, name := range known {
		names = append(names, strings.TrimPrefix(name, prefix))
	}
	var unknown []UnknownEnvVar
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		ours := len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
		if !ours || value == "" || slices.Contains(known, name) || kubernetesServiceVariable.MatchString(variable) {
			continue
		}
		v := UnknownEnvVar{Name: name}
		if meant := ClosestMatch(name[len(prefix):], names); meant != "" {
			v.Suggestion = prefix + meant
		}
		unknown = append(unknown, v)
	}
	return unknown
}
