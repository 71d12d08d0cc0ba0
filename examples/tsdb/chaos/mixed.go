package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// hasOldDatanodes reports whether the datanodes can neither follow changes of tables nor write
// without metasrv.
func (c config) hasOldDatanodes() bool { return predatesAbilities(c.oldDatanodes) }

// hasOldFrontends reports whether the frontends would store a retry twice after a split.
func (c config) hasOldFrontends() bool { return predatesAbilities(c.oldFrontends) }

// predatesAbilities reports whether a tsdb binary is of a release whose nodes have no abilities.
// Nodes of later releases must pass the same checks as the current build.
func predatesAbilities(binary string) bool {
	return isOfRelease(binary, "e0c9e57") || isOfRelease(binary, "254450c")
}

// longestExtendedLease is the lease that a restore allows for, with the default settings.
const longestExtendedLease = 8 * leaseDuration

// keepsLongLeases reports whether a datanode can't replace its lease by a shorter one. After a
// restore, metasrv must then wait for longestExtendedLease before it trusts the node's report.
func keepsLongLeases(d *local.Datanode) bool { return isOfRelease(d.ReleaseBinary, "e0c9e57") }

// isOfRelease reports whether a binary is in the folder of a release, as the Makefile names it.
func isOfRelease(binary, commit string) bool {
	return strings.HasPrefix(filepath.Base(filepath.Dir(binary)), commit)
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

// reconnectOldNodes resets all connections of the nodes that run 0.2.0 or earlier. These nodes
// don't redial, so an address swap between members can leave them in a redirect loop with a
// follower. The reset replaces the restart that docs/upgrading.md recommends.
func (c *chaosRun) reconnectOldNodes() {
	if !c.hasOldDatanodes() && !c.hasOldFrontends() {
		return
	}
	time.Sleep(time.Second) // a proxy may still be opening a connection to the wrong member
	if c.hasOldDatanodes() {
		for _, d := range c.cluster.Datanodes {
			c.links.ResetConnections(datanodeName(d))
		}
	}
	if c.hasOldFrontends() {
		for _, f := range c.cluster.Frontends {
			c.links.ResetConnections(frontendName(f))
		}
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
