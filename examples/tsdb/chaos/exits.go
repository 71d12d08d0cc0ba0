package main

import (
	"regexp"

	"github.com/metasrv/metasrv/internal/proc"
)

// expectedExit describes a process exit that doesn't count as a crash.
type expectedExit struct {
	code int
	// output is a pattern that the process's output must match.
	output *regexp.Regexp
}

var (
	// exitOnFullDisk matches a datanode that exits at startup because its disk is full.
	exitOnFullDisk = expectedExit{1, regexp.MustCompile(`(?m)^tsdb: data folder.*: file too large$`)}
	// exitBySignal matches a process that a fault has killed.
	exitBySignal = expectedExit{-1, regexp.MustCompile(``)}
	// exitAfterRemoval matches a member that exits because it was removed from the cluster.
	exitAfterRemoval = expectedExit{3, regexp.MustCompile(`(?m)^metasrv: .*was removed from the cluster`)}
)

// watchProcess registers p with the proxies under name, and reports a violation if p exits
// unexpectedly. See allowExit.
func (c *chaosRun) watchProcess(name string, p *proc.Process) {
	c.links.RegisterProcess(name, p.PID())
	c.exitWatchers.Go(func() {
		if exit := p.Wait(); exit != nil && !c.isExpectedExit(p, exit) {
			c.reportViolation(exit)
		}
	})
}

// allowExit permits p to exit as described by reason. Call it before injecting the fault that
// causes the exit.
func (c *chaosRun) allowExit(p *proc.Process, reason expectedExit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expectedExits == nil {
		c.expectedExits = map[*proc.Process]expectedExit{}
	}
	c.expectedExits[p] = reason
}

func (c *chaosRun) isExpectedExit(p *proc.Process, exit *proc.ExitError) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	reason, ok := c.expectedExits[p]
	return ok && exit.State.ExitCode() == reason.code && reason.output.MatchString(exit.Output)
}

// killAll kills all processes, and waits until any unexpected exits have been reported.
func (c *chaosRun) killAll() {
	c.cluster.Kill()
	c.exitWatchers.Wait()
}
