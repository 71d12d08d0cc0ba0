package main

import (
	"regexp"

	"github.com/metasrv/metasrv/internal/proc"
)

// designedExit is a reason for which a process ends by itself on purpose.
type designedExit struct {
	code int
	// says matches the output of the process.
	says *regexp.Regexp
}

var (
	// exitOnFullDisk is the refusal of a datanode to start on a full disk.
	exitOnFullDisk = designedExit{1, regexp.MustCompile(`(?m)^tsdb: data folder.*: file too large$`)}
	// exitOfRemoved is the end of a member that was removed.
	exitOfRemoved = designedExit{3, regexp.MustCompile(`(?m)^metasrv: .*was removed from the cluster`)}
)

// started adds a process to the run. name is its name in package links. The run fails if the
// process ends by itself, unless allowExit has allowed the reason.
func (c *chaos) started(name string, p *proc.Process) {
	c.links.Started(name, p.PID())
	c.watching.Go(func() {
		if exit := p.Wait(); exit != nil && !c.isAllowed(p, exit) {
			c.violated(exit)
		}
	})
}

// allowExit lets a process end for one reason. Call it before the fault that gives the reason.
func (c *chaos) allowExit(p *proc.Process, reason designedExit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.allowed == nil {
		c.allowed = map[*proc.Process]designedExit{}
	}
	c.allowed[p] = reason
}

func (c *chaos) isAllowed(p *proc.Process, exit *proc.Exit) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	reason, ok := c.allowed[p]
	return ok && exit.State.ExitCode() == reason.code && reason.says.MatchString(exit.Output)
}

// killAll kills all processes. When it returns, every process that has ended by itself was
// reported.
func (c *chaos) killAll() {
	c.cluster.Kill()
	c.watching.Wait()
}
