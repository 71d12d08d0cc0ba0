package client

// Changed returns a channel that is closed when the cache replaces or removes the route r. If the
// cache has done so already, the channel is closed at once. The cache learns of changes only from
// Run and from fetches.
func (c *RouteCache) Changed(r *TableRoute) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[r.Name]
	if e == nil || e.route != r {
		closed := make(chan struct{})
		close(closed)
		return closed
	}
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	return e.changed
}

// notifyChanged notifies the callers of Changed that the entry's route was replaced or removed. The
// caller holds c.mu.
func (e *routeEntry) notifyChanged() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}
