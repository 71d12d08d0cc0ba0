package main

import (
	"regexp"

	"github.com/metasrv/metasrv/internal/proc"
)

// expectedExit describes an exit of a process that is not a crash.
type expectedExit struct {
	code int
	// output matches the output of the process.
	output *regexp.Regexp
}

var (
	// exitOnFullDisk is the refusal of a datanode to start on a full disk.
	exitOnFullDisk = expectedExit{1, regexp.MustCompile(`(?m)^tsdb: data folder.*: file too large$`)}
	// exitOfRemoved is the exit of a member that was removed.
	exitOfRemoved = expectedExit{3, regexp.MustCompile(`(?m)^metasrv: .*was removed from the cluster`)}
)

// watchProcess adds a process to the run. name is its name in package links. The run fails if the
// process ends by itself, unless allowExit has allowed the reason.
func (c *chaos) watchProcess(name string, p *proc.Process) {
	c.links.Started(name, p.PID())
	c.watching.Go(func() {
		if exit := p.Wait(); exit != nil && !c.isAllowed(p, exit) {
			c.reportViolation(exit)
		}
	})
}

// allowExit accepts one kind of exit of a process. Call it before the fault that causes the exit.
func (c *chaos) allowExit(p *proc.Process, reason expectedExit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.allowed == nil {
		c.allowed = map[*proc.Process]expectedExit{}
	}
	c.allowed[p] = reason
}

func (c *chaos) isAllowed(p *proc.Process, exit *proc.Exit) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	reason, ok := c.allowed[p]
	return ok && exit.State.ExitCode() == reason.code && reason.output.MatchString(exit.Output)
}

// killAll kills all processes. When it returns, every process that has ended by itself was
// reported.
func (c *chaos) killAll() {
	c.cluster.Kill()
	c.watching.Wait()
}
