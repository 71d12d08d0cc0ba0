package main

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/metasrv/metasrv"
)

func (c config) hasOldDatanodes() bool { return c.oldDatanodes != "" }
func (c config) hasOldFrontends() bool { return c.oldFrontends != "" }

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
	case !namesNode.MatchString(err.Error()) || !c.hasOldDatanodes() && !c.hasOldFrontends():
		c.reportViolation(fmt.Errorf("a refusal names no released node: %w", err))
	default:
		return "refused because of " + namesNode.FindString(err.Error())
	}
	return ""
}
