package watch

// In the worst case, every watch has a slow client and pins one message and a full queue. So each
// limit below is a total divided by the number of watchers, clamped to a minimum and a maximum.
const (
	// These constants bound the size at which a batch of events is flushed as a message.
	maxMessageBytes, minMessageBytes, totalMessageBytes = 128 << 10, 8 << 10, 64 << 20
	// These values determine the size limit of a watcher's queue. On overflow, the watcher reads
	// the feed itself.
	maxQueueBytes, minQueueBytes, totalQueueBytes = 4 << 20, 16 << 10, 512 << 20
)

// flushThresholdBytes returns the size in bytes at which a batch of events is flushed.
func (h *Hub) flushThresholdBytes() int {
	return h.perWatcherShare(totalMessageBytes, minMessageBytes, maxMessageBytes)
}

// queueLimitBytes returns the size limit of a watcher's queue, in bytes.
func (h *Hub) queueLimitBytes() int {
	return h.perWatcherShare(totalQueueBytes, minQueueBytes, maxQueueBytes)
}

// perWatcherShare returns total divided by the number of watchers, clamped to [lowest, highest].
func (h *Hub) perWatcherShare(total, lowest, highest int) int {
	return min(max(total/int(max(h.watcherCount.Load(), 1)), lowest), highest)
}
