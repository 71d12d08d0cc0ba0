package raftfsm

import (
	"sync"
	"time"
)

const (
	minCooldown, maxCooldown = 5 * time.Minute, 6 * time.Hour
	// cooldownGrowth is the factor between consecutive cooldowns for a slow disk or bad links.
	cooldownGrowth = 3
)

// leadershipCooldown is the time in which a member is avoided as leader, because it gave up the
// leadership for being slow or unreachable. It is safe for concurrent use.
type leadershipCooldown struct {
	mu    sync.Mutex
	until time.Time
	// length is the length of the last cooldown that backOff has started.
	length time.Duration
}

// backOff starts a cooldown that is longer than the last one, unless that ended long ago. A disk
// that is slow only under a leader's work would otherwise move the leadership every few minutes.
func (c *leadershipCooldown) backOff(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case now.Sub(c.until) > maxCooldown:
		c.length = 0
	case !now.Before(c.until): // else it repeats a failed handover
		c.length *= cooldownGrowth
	}
	c.length = min(max(c.length, minCooldown), maxCooldown)
	c.until = now.Add(c.length)
}

// renew makes the cooldown last for at least minCooldown.
func (c *leadershipCooldown) renew(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.until = now.Add(max(c.until.Sub(now), minCooldown))
}

func (c *leadershipCooldown) isActive(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Before(c.until)
}
