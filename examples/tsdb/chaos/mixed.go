package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/metasrv/metasrv"
)

// hasOldDatanodes reports whether the datanodes can neither follow changes of tables nor write
// without metasrv.
func (c config) hasOldDatanodes() bool { return predatesAbilities(c.oldDatanodes) }

// hasOldFrontends reports whether the frontends would store a retry twice after a split.
func (c config) hasOldFrontends() bool { return predatesAbilities(c.oldFrontends) }

// predatesAbilities reports whether a tsdb binary is of a release whose nodes have no abilities.
// The name of the binary's folder is the commit of the release. Nodes of later releases must pass
// the same checks as the current build.
func predatesAbilities(binary string) bool {
	commit := filepath.Base(filepath.Dir(binary))
	return strings.HasPrefix(commit, "e0c9e57") || strings.HasPrefix(commit, "254450c")
}

// useOldNodes configures the datanodes and frontends that run a release for the whole run.
func (c *chaosRun) useOldNodes() {
	for _, d := range c.cluster.Datanodes {
		d.ReleaseBinary = c.oldDatanodes
	}
	for _, f := range c.cluster.Frontends {
		f.ReleaseBinary = c.oldFrontends
	}
}

var namesNode = regexp.MustCompile(`(datanode|frontend) \d+ at \S+`)

// checkRefusal checks the response to a change of a table. If released nodes can't follow the
// change, metasrv must refuse it and name one of them. checkRefusal then returns a log description.
func (c *chaosRun) checkRefusal(err error, mustRefuse bool) string {
	switch {
	case err == nil && mustRefuse:
		c.reportViolation(errors.New("metasrv has accepted a change that released nodes can't follow"))
	case !errors.Is(err, metasrv.ErrNodeLacksAbility):
	case !namesNode.MatchString(err.Error()) || !mustRefuse && !c.hasOldFrontends():
		c.reportViolation(fmt.Errorf("a refusal names no node that lacks an ability: %w", err))
	default:
		return "refused because of " + namesNode.FindString(err.Error())
	}
	return ""
}
