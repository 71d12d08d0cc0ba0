package influx

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// maxPolicyBytes limits the name of a retention policy, which becomes a table option.
const maxPolicyBytes = 255

// exportedPolicy returns the retention policy that a comment of `influx_inspect export` names for
// the lines after it.
func exportedPolicy(comment []byte) (policy string, ok bool) {
	name, ok := bytes.CutPrefix(comment, []byte("# CONTEXT-RETENTION-POLICY:"))
	if !ok {
		return "", false
	}
	return string(bytes.TrimSpace(name)), true
}

func checkPolicy(name string) error {
	if len(name) > maxPolicyBytes || !utf8.ValidString(name) {
		return fmt.Errorf("retention policy %.40q has more than %d bytes, or is not UTF-8", name, maxPolicyBytes)
	}
	return nil
}
