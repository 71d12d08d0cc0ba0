// Package memberid relates the ids of members to their names. With --initial-cluster-state auto,
// the id of a new member is its name with a random suffix. It also recognizes the addresses that
// the Helm chart derives from these names.
package memberid

import (
	"fmt"
	"regexp"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var suffixPattern = regexp.MustCompile(`-[0-9a-f]{8}$`)

// New returns the id with the given name and suffix.
func New(name string, suffix uint32) string { return fmt.Sprintf("%s-%08x", name, suffix) }

// Name returns id without its suffix.
func Name(id string) string { return suffixPattern.ReplaceAllString(id, "") }

// Resolve returns the id of the only member with the name s. It returns s if that is a member's id,
// or if no member or several members have that name.
func Resolve(members []*metasrvpb.Member, s string) string {
	var named []string
	for _, m := range members {
		if m.GetId() == s || s != "" && Name(m.GetId()) == s {
			named = append(named, m.GetId())
		}
	}
	if len(named) != 1 {
		return s
	}
	return named[0]
}
